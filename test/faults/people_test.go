//go:build faults

package faults

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// people simulates users with scripted browsers, who connect their accounts and reconnect when a credential is lost.
type people struct {
	cluster *Cluster
	hub     *http.Transport
	names   []string
	jars    map[string]http.CookieJar
	trouble *Tally // why connecting failed

	mu   sync.Mutex // protects the following
	busy map[string]bool
	work sync.WaitGroup
	slot chan struct{}
	made int // connections
}

const (
	publicURL    = "https://gateway.example"
	ledger       = "ledger" // the upstream
	idpName      = "corp"
	browserTime  = 10 * time.Second // for one page
	browsers     = 32               // at a time
	connectPause = 300 * time.Millisecond
)

func newPeople(c *Cluster, h *hub, n int) (*people, error) {
	p := &people{
		cluster: c, hub: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: h.roots}, MaxIdleConnsPerHost: browsers},
		jars:    map[string]http.CookieJar{},
		trouble: NewTally(), busy: map[string]bool{}, slot: make(chan struct{}, browsers),
	}
	for i := range n {
		name := fmt.Sprintf("u%d", i)
		jar, err := cookiejar.New(nil)
		if err != nil {
			return nil, err
		}
		p.names, p.jars[name] = append(p.names, name), jar
	}
	return p, nil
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

// formToken matches the token in the forms of the consent page.
var formToken = regexp.MustCompile(`name="form" value="([^"]+)"`)

// visit walks through the pages once, and signs in if necessary.
func (p *people) visit(ctx context.Context, user string) error {
	b := &http.Client{Jar: p.jars[user], Transport: person{p, user, rand.IntN(len(p.cluster.Nodes))}, Timeout: browserTime}
	page, err := read(b, ctx, http.MethodGet, publicURL+"/connect/"+ledger, nil)
	if err != nil {
		return fmt.Errorf("open the consent page: %w", err)
	}
	token := formToken.FindStringSubmatch(page.body)
	if token == nil {
		return errors.New("the consent page has no form")
	}
	page, err = read(b, ctx, http.MethodPost, publicURL+"/connect/"+ledger, url.Values{"form": {token[1]}, "do": {"connect"}})
	if err != nil {
		return fmt.Errorf("consent: %w", err)
	}
	_, address, ok := strings.Cut(page.refresh, "url=")
	if !ok {
		return errors.New("the consent leads nowhere")
	}
	if page, err = read(b, ctx, http.MethodGet, address, nil); err != nil {
		return fmt.Errorf("come back: %w", err)
	}
	if !strings.Contains(page.body, ledger+" is connected") {
		return errors.New("the last page does not say that it is connected")
	}
	return nil
}

type webPage struct{ body, refresh string }

func read(b *http.Client, ctx context.Context, method, address string, form url.Values) (webPage, error) {
	r, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(form.Encode()))
	if err != nil {
		return webPage{}, err
	}
	if form != nil {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Origin", publicURL)
	}
	resp, err := b.Do(r)
	if err != nil {
		return webPage{}, plain(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return webPage{}, plain(err)
	}
	if resp.StatusCode != http.StatusOK {
		return webPage{}, fmt.Errorf("status %d", resp.StatusCode)
	}
	return webPage{body: string(body), refresh: resp.Header.Get("Refresh")}, nil
}

// plain removes the variable parts of an error, so that equal errors can be counted.
func plain(err error) error {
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

// person routes one user's browser. The gateway's host name leads to one node, and all other requests go to the hub with the user's name.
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

// connections is how many were made.
func (p *people) connections() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.made
}

func (p *people) close() {
	p.work.Wait()
	p.hub.CloseIdleConnections()
}
