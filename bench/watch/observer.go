package watch

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	requestTimeout = time.Minute
	localSocket    = "admin.sock"
)

type observer struct {
	plan    Plan
	running sync.WaitGroup

	mu     sync.Mutex // protects result
	result Result
}

// start begins to observe. stop waits for the requests in flight, because they are the slowest.
func (o *observer) start(ctx context.Context) (stop func()) {
	during, end := context.WithCancel(ctx)
	for _, dataDir := range o.plan.Nodes {
		o.running.Go(func() { o.sampleStaleness(during, dataDir) })
	}
	if len(o.plan.Tokens) > 0 {
		o.running.Go(func() { o.noteFailure("read the CA certificate", o.probe(during)) })
	}
	return func() {
		end()
		o.running.Wait()
	}
}

// sampleStaleness lets several requests overlap, because a node answers late just when its staleness is high.
func (o *observer) sampleStaleness(ctx context.Context, dataDir string) {
	const maxInFlight = 8
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return transport.DialLocal(ctx, dataDir, localSocket)
	}
	network := &http.Transport{DialContext: dial, MaxIdleConnsPerHost: maxInFlight}
	defer network.CloseIdleConnections()
	node := client.New("http://localhost", crypto.SecretString(""), network)
	var requests errgroup.Group
	requests.SetLimit(maxInFlight)
	for range retry.Poll(ctx, o.plan.Interval) {
		requests.TryGo(func() error {
			staleness, err := readStaleness(node)
			o.mu.Lock()
			defer o.mu.Unlock()
			o.result.Staleness = max(o.result.Staleness, staleness)
			return err
		})
	}
	o.noteFailure("read the staleness", requests.Wait())
}

// readStaleness asks for the status, because the metrics would add much to the node's CPU time.
func readStaleness(node *client.Client) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	status, err := node.Status(ctx)
	if err == nil && status.Staleness == 0 {
		return 0, errors.New("the node does not know the age of its state")
	}
	return time.Duration(status.Staleness), err
}

// probe lengthens its pauses, so that a short load gets several requests, and they add little to the cost of a long one.
func (o *observer) probe(ctx context.Context) error {
	roots, err := testnode.Node{Dir: o.plan.Nodes[0]}.Roots()
	if err != nil {
		return err
	}
	pause := 150 * time.Millisecond
	for _, token := range o.plan.Tokens {
		o.measure("/readyz", &o.result.Ready, func() error { return o.checkReady(roots) })
		o.measure("revoke --wait", &o.result.Revoke, func() error { return o.revoke(roots, token) })
		if retry.Sleep(ctx, pause) != nil {
			break
		}
		pause += pause / 2
	}
	return nil
}

// measure runs a request in the background, and appends its duration to times.
func (o *observer) measure(name string, times *[]time.Duration, request func() error) {
	o.running.Go(func() {
		began := time.Now()
		o.noteFailure(name, request())
		o.mu.Lock()
		defer o.mu.Unlock()
		*times = append(*times, time.Since(began))
	})
}

// revoke uses the client of the command line, which tries HTTP/3 first.
func (o *observer) revoke(roots *x509.CertPool, token string) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	network := transport.NewClient(transport.ClientConfig{RootCAs: roots})
	defer network.Close()
	admin := client.New(o.plan.Origin, crypto.SecretString(o.plan.AdminToken), network)
	answer, err := admin.Revoke(ctx, wire.RevocationRequest{Kind: "token", ID: token, Wait: true})
	if err == nil && (answer.State != "committed" || len(answer.Missing) > 0) {
		return fmt.Errorf("the revocation is %s, and %d nodes have not confirmed it", answer.State, len(answer.Missing))
	}
	return err
}

func (o *observer) checkReady(roots *x509.CertPool) error {
	network := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	resp, err := (&http.Client{Transport: network, Timeout: requestTimeout}).Get(o.plan.Origin + "/readyz")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d", resp.StatusCode)
	}
	return nil
}

func (o *observer) noteFailure(request string, err error) {
	if err == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.result.Failures = append(o.result.Failures, fmt.Sprintf("%s: %v", request, err))
}
