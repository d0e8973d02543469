package authserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxDocumentBytes = 64 << 10
	documentTimeout  = 10 * time.Second
	// documentTTL is how long a client's metadata document is cached, and failureTTL how long a failed fetch is.
	documentTTL, failureTTL = 5 * time.Minute, 30 * time.Second
	// These limit the age of the last good copy, which is used while fetches fail. maxCopyAge chooses between them.
	staleTTL, allowedStaleTTL = time.Hour, 24 * time.Hour

	maxDocuments = 256
	// maxFetches limits concurrent fetches, separately for clients in use and for others. Anyone can trigger a fetch.
	maxFetches = 64
)

// errUnavailable marks a fetch that failed for a reason that may be temporary.
var errUnavailable = errors.New("the client's server is unavailable")

// documentCache fetches and caches the metadata documents and key sets of clients.
type documentCache struct {
	client func() *http.Client
	now    func() time.Time
	// Clients in use have their own pool, so that anonymous requests can neither delay their fetches nor evict their documents.
	inUse, others documentPool
}

type documentPool struct {
	slots chan struct{} // a semaphore that limits the fetches in flight
	cache lru.Cache[documentKey, document]
}

// documentKey names a client's metadata document or, if keysURI is set, its key set. Clients share no entries, because a stranger's client
// can name the addresses of any other.
type documentKey struct{ client, keysURI string }

func (k documentKey) address() string { return cmp.Or(k.keysURI, k.client) }

// recognize tells the document from other JSON, such as the message of a bot filter, which must not replace the last good copy. It checks
// no more than that, so a client can withdraw its keys by publishing an empty set.
func (k documentKey) recognize(body []byte) error {
	var members struct {
		ID   string          `json:"client_id"`
		Keys json.RawMessage `json:"keys"`
	}
	switch err := json.Unmarshal(body, &members); {
	case err != nil:
		return fmt.Errorf("read the response: %w", err)
	case k.keysURI == "" && members.ID != k.client:
		return errors.New("client_id differs from the document's URL")
	case k.keysURI != "" && members.Keys == nil:
		return errors.New("the response is not a key set")
	}
	return nil
}

type document struct {
	body      []byte    // the last good copy, if any
	fetched   time.Time // of body
	err       error     // the outcome of the latest fetch
	attempted time.Time // of the latest fetch
}

func (doc document) isDue(now time.Time) bool {
	if doc.err != nil {
		return now.Sub(doc.attempted) >= failureTTL
	}
	return now.Sub(doc.attempted) >= documentTTL
}

func newDocumentCache(transport func() http.RoundTripper, now func() time.Time) *documentCache {
	return &documentCache{
		// Follow no redirects, or one client's URL could serve the metadata of another.
		client: func() *http.Client {
			return &http.Client{
				Transport: transport(), Timeout: documentTimeout,
				CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
			}
		},
		now: now,
		// The cache for clients in use has no size limit, only a TTL, because anonymous callers cannot add to it.
		inUse:  documentPool{make(chan struct{}, maxFetches), lru.New[documentKey, document](lru.Limits{TTL: allowedStaleTTL})},
		others: documentPool{make(chan struct{}, maxFetches), lru.New[documentKey, document](lru.Limits{Entries: maxDocuments})},
	}
}

// maxCopyAge returns for how long after its fetch a client's document may be used. An agent's client gets the shorter time, because its key
// alone obtains tokens, and its owner may have deleted the file to withdraw that key.
func maxCopyAge(view raftfsm.View, client string) time.Duration {
	if _, isAgent := view.AgentOfClient(client); !isAgent && view.Authorized(client) {
		return allowedStaleTTL
	}
	return staleTTL
}

// get returns a client's JSON document from the cache, or fetches it.
//
// For a client in use, every failure counts as temporary. Bot filters and broken deployments respond with 403, 404, redirects and challenge
// pages, and a refusal would make the app discard the tokens of all its users.
func (d *documentCache) get(ctx context.Context, view raftfsm.View, key documentKey) ([]byte, error) {
	isInUse := inUse(view, key.client)
	pool, otherPool := d.others, d.inUse
	if isInUse {
		pool, otherPool = otherPool, pool
	}
	if earlier, ok := otherPool.cache.Take(key); ok {
		pool.cache.Put(key, earlier)
	}
	now := d.now()
	oldest := now.Add(-maxCopyAge(view, key.client))
	doc, _ := pool.cache.Get(key)
	if doc.isDue(now) {
		switch err := pool.takeSlot(ctx, doc.fetched.After(oldest)); {
		case err == nil:
			defer func() { <-pool.slots }()
			doc = d.update(ctx, pool, key)
		case !errors.Is(err, errSlotsBusy):
			return nil, err
		}
	}
	switch {
	case doc.err == nil:
		return doc.body, nil
	case !isInUse && !errors.Is(doc.err, errUnavailable):
		return nil, doc.err
	case doc.fetched.After(oldest):
		return doc.body, nil
	case errors.Is(doc.err, errUnavailable):
		return nil, doc.err
	}
	return nil, fmt.Errorf("%w: %w", errUnavailable, doc.err)
}

var errSlotsBusy = errors.New("too many documents are being fetched")

// takeSlot waits for permission to fetch. A caller that has a copy to fall back on gets errSlotsBusy instead of waiting.
func (p documentPool) takeSlot(ctx context.Context, hasCopy bool) error {
	select {
	case p.slots <- struct{}{}:
		return nil
	default:
	}
	if hasCopy {
		return errSlotsBusy
	}
	select {
	case p.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("fetch a client's document: %w: %w", errUnavailable, context.Cause(ctx))
	}
}

// update fetches a document, and returns its new entry in the cache.
func (d *documentCache) update(ctx context.Context, pool documentPool, key documentKey) document {
	body, err := d.fetch(ctx, key)
	doc, _ := pool.cache.Get(key) // a concurrent fetch may have stored a newer copy
	doc.attempted = d.now()
	doc.err = err
	if err == nil {
		doc.body = body
		doc.fetched = doc.attempted
	} else if ctx.Err() != nil {
		return doc // anyone can cancel a request, so this failure must reach neither other callers nor the condition
	}
	if pool == d.others && pool.cache.Len() >= maxDocuments { // evict failures first, since anyone can cause any number of them
		pool.cache.DeleteFunc(func(_ documentKey, cached document) bool { return cached.body == nil })
	}
	pool.cache.Put(key, doc)
	return doc
}

func (d *documentCache) fetch(ctx context.Context, key documentKey) ([]byte, error) {
	address := key.address()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
	if err != nil {
		return nil, fmt.Errorf("fetch a client's document: %w", err)
	}
	req.Header.Set("Accept", "application/json")
	req.Close = true // the next request to this host is minutes away
	resp, err := d.client().Do(req)
	if err != nil {
		return nil, fmt.Errorf("fetch a client's document: %w: %w", errUnavailable, err)
	}
	defer func() { _ = resp.Body.Close() }()
	kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	switch {
	case resp.StatusCode >= http.StatusInternalServerError || resp.StatusCode == http.StatusTooManyRequests:
		return nil, fmt.Errorf("fetch %s: status %d: %w", address, resp.StatusCode, errUnavailable)
	case resp.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("fetch %s: status %d instead of 200", address, resp.StatusCode)
	case kind != "application/json" && !strings.HasSuffix(kind, "+json"):
		// Require a JSON content type, or anyone who can upload a file to a site could pose as that site's client.
		return nil, fmt.Errorf("fetch %s: the content type is not JSON", address)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxDocumentBytes+1))
	if err != nil {
		return nil, fmt.Errorf("fetch %s: %w: %w", address, errUnavailable, err)
	}
	if len(body) > maxDocumentBytes {
		return nil, fmt.Errorf("fetch %s: the document has more than %d bytes", address, maxDocumentBytes)
	}
	if err := key.recognize(body); err != nil {
		return nil, fmt.Errorf("fetch %s: %w", address, err)
	}
	return body, nil
}
