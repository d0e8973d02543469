package bridge

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	cacheFormat = 1

	// maxCacheAge limits how long a node that has since been removed from the cluster can still be chosen from the cache.
	maxCacheAge = 30 * 24 * time.Hour
)

// Discovery lets the bridge learn the other nodes of a configured node's cluster. They are used with that node's token.
type Discovery struct {
	// CA holds the certificates that the user has configured, in PEM. If there is a cluster CA among them, node records must be signed by it.
	// Otherwise the bridge accepts the cluster CA that the configured node reports, as that node is trusted with the token anyway.
	CA []byte
	// Transport returns the transport for discovered nodes if the cluster CA was reported. It must also accept certificates from that CA.
	Transport func(authority []byte) http.RoundTripper
	Cache     Cache // may be nil
}

// Cache stores the node list between runs. Only the user may be able to write it, because it decides where the token is sent.
type Cache interface {
	Load() ([]byte, error)
	Save([]byte) error
}

// cachedList is the content of a Cache.
type cachedList struct {
	nodeList
	Format  int       `json:"format"`
	Fetched time.Time `json:"fetched"`
	Nearest string    `json:"nearest,omitempty"` // the id of the nearest node, which the next run measures first
}

func parseCachedList(data []byte, now time.Time) (cachedList, error) {
	var cached cachedList
	if err := json.Unmarshal(data, &cached); err != nil {
		return cachedList{}, fmt.Errorf("the cached node list is not valid JSON of the expected form: %w", err)
	}
	switch {
	case cached.Format != cacheFormat:
		return cachedList{}, fmt.Errorf("the cached node list has format %d, and this version reads format %d", cached.Format, cacheFormat)
	case now.Sub(cached.Fetched).Abs() > maxCacheAge:
		return cachedList{}, fmt.Errorf("the cached node list of %s has expired", cached.Fetched.Format(time.DateOnly))
	}
	return cached, nil
}

// directory is what the bridge knows about the cluster of one configured node. Only the goroutine that scans uses it.
type directory struct {
	Discovery
	configured *node
	pinned     bool // the user has configured the cluster CA

	verifier  verifier // nil until a cluster CA is known
	transport http.RoundTripper
	list      cachedList // the verified part of the latest list
	cached    cachedList // what the cache holds
}

func newDirectory(configured *node) *directory {
	d := &directory{Discovery: *configured.Discovery, configured: configured, transport: configured.Transport}
	if given := clusterCAs(d.CA); len(given) > 0 {
		d.verifier, d.pinned = given, true
	}
	return d
}

// adoptAuthority makes a reported cluster CA the one that signs d's nodes. If it differs from the previous one, the nodes discovered so far
// are dropped at once, even the one in use: a compromised node behind the configured URL may have reported a CA of its own.
func (n *nodes) adoptAuthority(d *directory, authority string) error {
	if authority == "" {
		return errors.New("the node does not report its cluster's CA; upgrade it, or set SALLYPORT_CACERT")
	}
	if authority == d.list.Authority {
		return nil
	}
	trust, err := crypto.NewTrust([]byte(authority))
	if err != nil {
		return err
	}
	d.verifier, d.transport = trust, d.Transport([]byte(authority))
	d.list = cachedList{nodeList: nodeList{Authority: authority}}

	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.newest)
	isDropped := func(one *node) bool { return one.discovered && one.directory == d }
	if isDropped(n.current) {
		n.current.condition = unreachable
		n.switchTo(d.configured)
	}
	n.list = slices.DeleteFunc(n.list, isDropped)
	return nil
}

func (n *nodes) loadCaches() {
	for _, d := range n.directories {
		if d.Cache == nil {
			continue
		}
		data, err := d.Cache.Load()
		if err == nil {
			d.cached, err = parseCachedList(data, time.Now())
		}
		if err != nil {
			n.log.Debug("no nodes are known from earlier runs", "url", d.configured.URL, "error", err)
		}
	}
}

// addCachedNodes adds and returns the nodes of earlier runs. It is the last resort, because the cluster may have removed some since.
func (n *nodes) addCachedNodes() (added []*node) {
	for _, d := range n.directories {
		if len(d.cached.Items) > 0 && (d.pinned || n.adoptAuthority(d, d.cached.Authority) == nil) {
			added = append(added, n.merge(d.configured, d.cached.nodeList)...)
		}
	}
	return added
}

// saveCaches stores the lists that have changed. Another nearest node counts as a change only if withNearest is set, as it changes often.
func (n *nodes) saveCaches(withNearest bool) {
	n.mu.Lock()
	nearest := n.best(func(*node) bool { return true }).id
	n.mu.Unlock()
	for _, d := range n.directories {
		list, old := d.list, d.cached
		list.Format, list.Nearest = cacheFormat, nearest
		contentChanged := list.Authority != old.Authority || !slices.EqualFunc(list.Items, old.Items, nodeRecord.equal)
		changed := contentChanged || list.Fetched.Sub(old.Fetched) > maxCacheAge/30 || (withNearest && nearest != old.Nearest)
		if d.Cache == nil || list.Fetched.IsZero() || !changed {
			continue
		}
		d.cached = list
		data, _ := json.Marshal(list) // cannot fail
		if err := d.Cache.Save(data); err != nil {
			n.log.Warn("the node list cannot be stored, so the next run depends on the configured URL", "error", err)
		}
	}
}

func (r nodeRecord) equal(o nodeRecord) bool {
	return r.ID == o.ID && r.Region == o.Region && r.URL == o.URL && r.Role == o.Role && r.Index == o.Index &&
		bytes.Equal(r.Signature, o.Signature)
}
