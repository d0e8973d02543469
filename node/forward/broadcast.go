package forward

import (
	"context"
	"iter"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const broadcastTimeout = 2 * time.Second

// askFunc sends a request to one node.
type askFunc[Request, Answer any] = func(ctx context.Context, node string, request Request) (Answer, error)

// broadcast sends a request to all other live nodes, and yields their answers as they arrive. The zero value stands for a node that
// fails, is late, or runs a version without the route.
func broadcast[Request, Answer any](ctx context.Context, p *Peers, ask askFunc[Request, Answer], request Request) iter.Seq[Answer] {
	return func(yield func(Answer) bool) {
		members := p.cluster.Members()
		answers := make(chan Answer, len(members))
		asked := 0
		for _, m := range members {
			if m.Record.ID == p.node || !isAlive(m) {
				continue
			}
			asked++
			task.Go(func() {
				ctx, stop := context.WithTimeout(ctx, broadcastTimeout)
				defer stop()
				answer, _ := task.Get(func() (Answer, error) { return ask(ctx, m.Record.ID, request) })
				answers <- answer
			})
		}
		for range asked {
			if !yield(<-answers) {
				return
			}
		}
	}
}
