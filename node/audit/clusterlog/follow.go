package clusterlog

import (
	"context"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// Follow yields new matching records from all nodes until ctx ends or yield returns false. It calls the callback begun once it is
// subscribed.
func (l *Log) Follow(ctx context.Context, f audit.Filter, begun func(), yield func(audit.Record) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	records := make(chan audit.Record)
	take := func(r audit.Record) bool {
		select {
		case records <- r:
			return true
		case <-ctx.Done():
			return false
		}
	}
	var following task.WaitGroup
	var beginning task.Background
	beginning.Add(1)
	following.Go(func() {
		defer cancel() // followOthers ends early only by a panic
		l.followOthers(ctx, f, beginning.Done, take)
	})
	var failed error
	beginning.Add(1)
	following.Go(func() {
		begin := sync.OnceFunc(beginning.Done)
		defer begin()
		failed = task.Run(func() error { return l.own.Follow(ctx, f, begin, take) })
		if failed != nil {
			cancel()
		}
	})
	beginning.Wait()
	begun()
	for more := true; more; {
		select {
		case r := <-records:
			more = yield(r)
		case <-ctx.Done():
			more = false
		}
	}
	cancel()
	following.Wait()
	return failed
}

// followOthers follows the other nodes until ctx ends, including nodes that join or return later. It calls begun once the subscription to
// every current node has started or failed.
func (l *Log) followOthers(ctx context.Context, f audit.Filter, begun func(), yield func(audit.Record) bool) {
	const lookAgain = time.Second
	var following task.WaitGroup
	defer following.Wait()
	var followed sync.Map // the nodes whose logs are being followed, keyed by node id
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	begun = sync.OnceFunc(begun)
	defer begun()
	for ctx.Err() == nil {
		var beginning task.Background
		ids, _ := l.peersFor(f)
		for _, id := range ids {
			if _, already := followed.LoadOrStore(id, true); already {
				continue
			}
			beginning.Add(1)
			following.Go(func() {
				defer followed.Delete(id)
				begin := sync.OnceFunc(beginning.Done)
				defer begin()
				err := task.Run(func() error { return l.read(ctx, id, readRequest{Filter: f, Follow: true}, begin, yield) })
				if err != nil && ctx.Err() == nil {
					l.log.Debug("cannot follow a node's audit log, will retry", "node", id, "error", err)
				}
			})
		}
		beginning.Wait()
		begun()
		_ = retry.Sleep(ctx, lookAgain) // the loop checks ctx
	}
}
