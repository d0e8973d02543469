//go:build faults

package faults

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// people simulates users with scripted browsers, who connect their accounts and reconnect when a credential is lost.
type people struct {
	cluster *Cluster
	hub     *http.Transport
	names   []string
	jars    map[string]http.CookieJar
	trouble *Tally // trouble counts the failed attempts to connect, by reason.

	mu   sync.Mutex // mu protects the fields below.
	busy map[string]bool
	work sync.WaitGroup
	slot chan struct{}
	made int // made counts how often an account was connected.
}

const (
	publicURL    = "https://gateway.example"
	ledger       = "ledger" // Users connect their accounts at this upstream.
	idpName      = "corp"
	browserTime  = 10 * time.Second // This is the timeout for loading one page.
	browsers     = 32               // At most this many browsers run at once.
	connectPause = 300 * time.Millisecond
)

func newPeople(c *Cluster, h *hub, n int) *people {
	p := &people{
		cluster: c, hub: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: h.roots}, MaxIdleConnsPerHost: browsers},
		jars:    map[string]http.CookieJar{},
		trouble: NewTally(), busy: map[string]bool{}, slot: make(chan struct{}, browsers),
	}
	for i := range n {
		name := fmt.Sprintf("u%d", i)
		p.names = append(p.names, name)
		p.jars[name] = browsertest.NewJar()
	}
	return p
}

// credentialOf returns the id of a user's credential. userOf is its inverse.
func credentialOf(user string) string { return ledger + ":user/" + idpName + "#" + user }

func userOf(credential string) string { return strings.TrimPrefix(credential, credentialOf("")) }

// connect makes a user connect the upstream in the background, retrying until it works. It does nothing if the user is already connecting.
func (p *people) connect(ctx context.Context, user string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busy[user] {
		return
	}
	p.busy[user] = true
	p.work.Go(func() {
		for ctx.Err() == nil {
			p.slot <- struct{}{}
			err := p.visit(ctx, user)
			<-p.slot
			if err == nil {
				break
			}
			if ctx.Err() == nil {
				p.trouble.Add(err.Error())
			}
			wait(ctx, connectPause)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.busy, user)
		p.made++
	})
}

// formToken extracts the CSRF token from the form on a consent or approval page.
var formToken = regexp.MustCompile(`name="form" value="([^"]+)"`)

// visit makes one attempt to connect a user's account in a browser, and signs in if necessary.
func (p *people) visit(ctx context.Context, user string) error {
	b := p.browserOf(user, rand.IntN(len(p.cluster.Nodes)))
	page, err := requireOK(b.Open(ctx, publicURL+"/connect/"+ledger))
	if err != nil {
		return fmt.Errorf("open the consent page: %w", err)
	}
	token := formToken.FindStringSubmatch(page.Source)
	if token == nil {
		return errors.New("the consent page has no form")
	}
	page, err = requireOK(b.Send(ctx, publicURL+"/connect/"+ledger, url.Values{"form": {token[1]}, "do": {"connect"}}))
	if err != nil {
		return fmt.Errorf("consent: %w", err)
	}
	address := page.Next()
	if address == "" {
		return errors.New("the consent leads nowhere")
	}
	if page, err = requireOK(b.Open(ctx, address)); err != nil {
		return fmt.Errorf("come back: %w", err)
	}
	if !strings.Contains(page.Source, ledger+" is connected") {
		return errors.New("the last page does not say that it is connected")
	}
	return nil
}

// newBrowser returns a browser without cookies that reaches the gateway at one node. It submits forms with the header
// Origin, but without Sec-Fetch-Site.
func (p *people) newBrowser(user string, node int) *browsertest.Browser {
	b := browsertest.New(person{p, user, node})
	b.Origin = publicURL
	b.FetchSite = ""
	return b
}

// browserOf returns a browser that has the cookies of the user's earlier visits, and a time limit for each page.
func (p *people) browserOf(user string, node int) *browsertest.Browser {
	b := p.newBrowser(user, node)
	b.Jar = p.jars[user]
	b.Timeout = browserTime
	return b
}

// requireOK takes the result of a request, and turns any status but 200 into an error.
func requireOK(page *browsertest.Page, err error) (*browsertest.Page, error) {
	if err != nil {
		return nil, normalizeError(err)
	}
	if page.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %d", page.StatusCode)
	}
	return page, nil
}

// normalizeError removes the variable parts of an error, so that equal errors can be counted.
func normalizeError(err error) error {
	var at *url.Error
	if errors.As(err, &at) && at.Timeout() {
		return errors.New("no answer in time")
	}
	var op *net.OpError
	if errors.As(err, &op) {
		return errors.New(op.Op + ": no connection")
	}
	if at != nil {
		return at.Err
	}
	return err
}

// person is the HTTP transport of one user's browser. It sends requests for the gateway's public URL to one node. All other requests go to
// the test's identity provider and authorization server, with a header that names the user.
type person struct {
	*people
	user string
	node int
}

// RoundTrip implements http.RoundTripper.
func (p person) RoundTrip(r *http.Request) (*http.Response, error) {
	out := r.Clone(r.Context())
	if "https://"+r.URL.Host != publicURL {
		out.Header.Set(oauthtest.SubjectHeader, p.user)
		return p.hub.RoundTrip(out)
	}
	node := p.cluster.Nodes[p.node]
	out.URL.Host, out.Host = node.Address.Public, r.URL.Host
	return node.web.RoundTrip(out)
}

// connections returns how often users have connected an account.
func (p *people) connections() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.made
}

func (p *people) close() {
	p.work.Wait()
	p.hub.CloseIdleConnections()
}
