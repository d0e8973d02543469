package host

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	catalogTTL = time.Hour
	// failedCatalogTTL applies if a list has failed, which may be for a passing reason.
	failedCatalogTTL                  = 10 * time.Second
	maxCatalogBytes, maxCatalogsBytes = 2 * maxMessage, 256 << 20

	methodDiscover = "server/discover"
)

// listMethods returns the requests that a catalog answers. server/discover is first, because it announces the others.
func listMethods() []string {
	return []string{methodDiscover, "tools/list", "prompts/list", "resources/list", "resources/templates/list"}
}

// catalog is what a server says about itself when it starts with an empty home. It answers for callers who have no process.
type catalog struct {
	initialized *mcp.Message
	pages       map[page]*mcp.Message
	bytes       int
	hasFailure  bool
}

type page struct{ method, cursor string }

func (c *catalog) isLegacy() bool { return c.initialized.Error == nil }

// catalogKey names who shares a catalog: the callers for whom the server would get the same command, environment and requests.
type catalogKey struct {
	processKey
	// meta holds a modern client's version and capabilities. A legacy server is always told the host's own, whoever the client is.
	meta [sha256.Size]byte
}

// catalogs keeps the catalogs, and reads each only once, however many callers wait for it.
type catalogs struct {
	pool  *pool
	known lru.Cache[catalogKey, *catalog]

	mu      sync.Mutex // protects reading, which has one read at a time for the callers who share a command and a credential
	reading map[processKey]*catalogRead
}

type catalogRead struct {
	key     catalogKey
	done    chan struct{} // closed once the other fields are set
	catalog *catalog
	err     error
}

func newCatalogs(pl *pool) *catalogs {
	known := lru.New[catalogKey, *catalog](lru.Limits{Bytes: maxCatalogsBytes})
	return &catalogs{pool: pl, known: known, reading: map[processKey]*catalogRead{}}
}

func legacyCatalogKey(r *request) catalogKey {
	key := processKey{server: r.server, credential: r.credential.digest, isLister: true}
	if r.server.mentions(callerPlaceholder) && !r.server.Shared {
		key.caller = r.assertion.caller
	}
	return catalogKey{processKey: key}
}

// get returns the catalog for a request. A read goes on if the client leaves, so that a later list finds a slow server.
func (cs *catalogs) get(r *request) (*catalog, error) {
	if err := cs.pool.installer.holdRequest(r); err != nil {
		return nil, err
	}
	key, meta := legacyCatalogKey(r), mcp.Object(nil)
	if m := r.message.Meta; m.ProtocolVersion != "" && r.message.Method != "initialize" {
		info := fmt.Appendf(nil, `{"name":"sallyport-host","version":%s}`, mcp.Quote(cs.pool.version))
		meta = meta.Set(mcp.MetaProtocolVersion, mcp.Quote(m.ProtocolVersion)).Set(mcp.MetaClientInfo, info)
		meta = meta.Set(mcp.MetaClientCaps, m.ClientCapabilities.Clone())
		key.meta = sha256.Sum256(meta.JSON())
	}
	for {
		c, read := cs.findOrRead(key, r.credential, meta)
		if c != nil {
			return c, nil
		}
		select {
		case <-read.done:
		case <-r.ctx.Done():
			return nil, context.Cause(r.ctx)
		}
		if read.key == key || read.err != nil {
			return read.catalog, read.err
		}
	}
}

func (cs *catalogs) findOrRead(key catalogKey, cred credential, meta mcp.Object) (*catalog, *catalogRead) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c, ok := cs.known.Get(catalogKey{processKey: key.processKey}); ok && c.isLegacy() {
		return c, nil
	}
	if c, ok := cs.known.Get(key); ok {
		return c, nil
	}
	if cs.reading[key.processKey] == nil {
		read := &catalogRead{key: key, done: make(chan struct{})}
		cs.reading[key.processKey] = read
		task.Go(func() {
			defer close(read.done)
			read.catalog, read.err = task.Get(func() (*catalog, error) { return cs.read(key.processKey, cred, meta) })
			cs.mu.Lock()
			defer cs.mu.Unlock()
			delete(cs.reading, key.processKey)
			cs.keep(key, read.catalog)
		})
	}
	return nil, cs.reading[key.processKey]
}

func (cs *catalogs) keep(key catalogKey, c *catalog) {
	if c == nil {
		return
	}
	if c.isLegacy() {
		key = catalogKey{processKey: key.processKey}
	}
	ttl := catalogTTL
	if c.hasFailure {
		ttl = failedCatalogTTL
	}
	cs.known.PutSized(key, c, c.bytes, ttl)
}

// read runs the server for as long as it takes to read its lists. It returns after the exit, because the server may hold a lock or a port.
func (cs *catalogs) read(key processKey, cred credential, meta mcp.Object) (*catalog, error) {
	key.server.listers <- struct{}{}
	defer func() { <-key.server.listers }()
	p, err := cs.pool.startLister(key, cred)
	if err != nil {
		return nil, err
	}
	defer func() {
		p.cancel(stopListed)
		<-p.exited
	}()
	if err := p.awaitReady(context.Background()); err != nil {
		return nil, err
	}
	const overhead = 1 << 10
	c := &catalog{initialized: p.initialized, pages: map[page]*mcp.Message{}, bytes: overhead + len(p.initialized.Result)}
	described := p.initialized
	if c.isLegacy() {
		meta = nil
	} else if meta == nil {
		return c, nil
	}
	for _, method := range listMethods() {
		if method == methodDiscover && !c.isLegacy() {
			c.readList(p, method, meta)
			described = c.pages[page{method, ""}]
		} else if method == "tools/list" || announces(described, method) { // some servers forget to announce their tools
			c.readList(p, method, meta)
		}
	}
	return c, nil
}

// announces reports whether a response to initialize or server/discover has the capability that a method belongs to.
func announces(described *mcp.Message, method string) bool {
	name, _, _ := strings.Cut(method, "/")
	result := mcp.ObjectOrEmpty(described.Result)
	capabilities := mcp.ObjectOrEmpty(result.Get("capabilities"))
	return capabilities.Get(name) != nil
}

// readList stores the pages of a list. A list that fails is stored as that failure, so that the others can still be used. A list that
// exceeds a limit is not cut: the last stored page keeps its cursor, and the caller's own process serves the rest.
func (c *catalog) readList(p *process, method string, meta mcp.Object) {
	_ = mcp.ReadPages(context.Background(), maxCatalogBytes-c.bytes, func(ctx context.Context, cursor string) (string, int, error) {
		if ctx.Err() != nil || c.pages[page{method, cursor}] != nil {
			return "", 0, ctx.Err()
		}
		m := c.readPage(p, page{method, cursor}, meta)
		next, _ := mcp.ObjectOrEmpty(m.Result).Text("nextCursor")
		return next, len(m.Result), nil
	})
}

// readPage stores and returns the server's response, or an error response if there is none.
func (c *catalog) readPage(p *process, at page, meta mcp.Object) *mcp.Message {
	params := mcp.PageParams(at.cursor).SetObject("_meta", meta)
	m := p.ask(at.method, params.JSON(), min(maxProbeWait, p.key.server.Timeout.or(defaultTimeout)))
	if m == nil {
		reason := context.Cause(p.ctx)
		if reason == nil {
			reason = fmt.Errorf("did not respond to %s", at.method)
		}
		m = errorResponse(mcp.CodeUpstream, fmt.Sprintf("the server %s %v", p.key.server.name, reason))
	}
	c.pages[at] = m
	c.bytes += len(m.Result) + len(m.Error)
	failure := mcp.ObjectOrEmpty(m.Error)
	c.hasFailure = c.hasFailure || (m.Error != nil && string(failure.Get("code")) != fmt.Sprint(mcp.CodeMethodNotFound))
	return m
}

func errorResponse(code int, message string) *mcp.Message {
	return &mcp.Message{Error: fmt.Appendf(nil, `{"code":%d,"message":%s}`, code, mcp.Quote(message))}
}

// announceDifferences tells the streams of a new process which of its lists differ from the catalog, as its home may cause.
func (c *catalog) announceDifferences(p *process) {
	for _, list := range mcp.ChangingLists() {
		known := c.pages[page{list + "/list", ""}]
		if known == nil || !p.router.hasStreams() {
			continue
		}
		if own := p.ask(list+"/list", jsontext.Value("{}"), maxProbeWait); own != nil && !bytes.Equal(own.Result, known.Result) {
			p.router.dispatch(&mcp.Message{Kind: mcp.Notification, Method: mcp.ListChangedMethod(list)})
		}
	}
}
