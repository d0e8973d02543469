package bridge

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	maxNodes         = 2048
	maxNodeList      = 4 << 20 // the largest accepted list of cluster nodes, in bytes
	maxRecordIndexes = 4 * maxNodes

	discoveryTimeout    = 2 * time.Second // limits one request for the node list
	maxDiscoverySources = 3               // how many nodes are asked for the node list before giving up

	// A list comes from one node, whose state may lag, so one absence does not remove a node.
	maxMissed = 3 // consecutive lists that must omit a node before it is removed
)

// nodeRecord holds the signed fields of one entry in /v1/nodes.
type nodeRecord struct {
	ID        string `json:"id"`
	Region    string `json:"region"`
	URL       string `json:"url"`
	Role      string `json:"role"`
	Index     uint64 `json:"index"`
	Signature []byte `json:"signature"`
}

type nodeList struct {
	Cluster   string       `json:"cluster"`
	Authority string       `json:"authority,omitempty"` // the cluster's CA certificates, in PEM
	Items     []nodeRecord `json:"items"`
}

func parseNodeList(body []byte) (nodeList, error) {
	var list nodeList
	if err := json.Unmarshal(body, &list); err != nil {
		return nodeList{}, fmt.Errorf("the node list is not valid JSON of the expected form: %w", err)
	}
	if len(list.Items) > maxNodes {
		return nodeList{}, fmt.Errorf("the node list has %d entries; more than %d are not accepted", len(list.Items), maxNodes)
	}
	return list, nil
}

// verify checks the cluster's signature on the record.
func (r nodeRecord) verify(cluster string, by verifier) error {
	return by.VerifyDescriptor(crypto.Descriptor{
		Cluster: cluster, Node: r.ID, Role: r.Role, Region: r.Region, URL: r.URL, Index: r.Index,
	}, r.Signature)
}

func (r nodeRecord) address() (*url.URL, error) {
	at, err := url.Parse(r.URL)
	if err != nil {
		return nil, fmt.Errorf("parse the node's address: %w", err)
	}
	hasExtraParts := at.User != nil || strings.Trim(at.Path, "/") != "" || at.RawQuery != "" || at.Fragment != ""
	if at.Scheme != "https" || at.Hostname() == "" || hasExtraParts {
		return nil, fmt.Errorf("the node's address %q must have the form https://HOST[:PORT]", r.URL)
	}
	return at, nil
}

// discoverNodes fetches the node list and returns the newly discovered nodes. It returns false if no node supplied a list.
func (n *nodes) discoverNodes(ctx context.Context) ([]*node, bool) {
	for _, source := range n.listSources() {
		discovered, err := n.discoverFrom(ctx, source)
		if err == nil {
			return discovered, true
		}
		n.log.Debug("node discovery failed", "from", source.URL, "error", err)
	}
	return nil, false
}

// listSources returns the nodes to ask for the node list: first those that may report a new cluster CA, then the current one, then the
// nearest.
func (n *nodes) listSources() []*node {
	n.mu.Lock()
	defer n.mu.Unlock()
	rank := func(one *node) int {
		switch {
		case one.condition == unreachable:
			return 3
		case one.reportsAuthority():
			return 0
		case one == n.current:
			return 1
		}
		return 2
	}
	sources := slices.DeleteFunc(slices.Clone(n.list), func(one *node) bool { return one.directory == nil })
	slices.SortStableFunc(sources, func(a, b *node) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), byPreference(a, b)) })
	return sources[:min(len(sources), maxDiscoverySources)]
}

// reportsAuthority reports whether the cluster CA is taken from this node's list. A discovered node is never asked, because it could
// otherwise redirect its clients for good.
func (n *node) reportsAuthority() bool { return !n.discovered && !n.directory.pinned }

func (n *nodes) discoverFrom(ctx context.Context, source *node) ([]*node, error) {
	ctx, cancel := context.WithTimeout(ctx, discoveryTimeout)
	defer cancel()
	resp, body, err := source.get(ctx, "/v1/nodes", maxNodeList)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the request for the node list returned %s", resp.Status)
	}
	list, err := parseNodeList(body)
	if err != nil {
		return nil, err
	}
	if source.reportsAuthority() {
		if resp.TLS == nil {
			return nil, errors.New("a cluster CA is accepted only over TLS")
		}
		if err := n.adoptAuthority(source.directory, list.Authority); err != nil {
			return nil, err
		}
	}
	discovered := n.merge(source, list)
	source.directory.list.Fetched = time.Now()
	return discovered, nil
}

// listedNode is a record with a valid signature, and the MCP endpoint at its address.
type listedNode struct {
	nodeRecord
	endpoint *url.URL
}

// verifyList returns the valid entries of a list. It skips the signatures that it verified in the previous list, since a thousand of them
// take a tenth of a second.
func (n *nodes) verifyList(source *node, list nodeList) (valid []listedNode) {
	d := source.directory
	previous := map[string]nodeRecord{}
	for _, record := range d.list.Items {
		previous[record.ID] = record
	}
	for _, record := range list.Items {
		at, err := record.address()
		if err == nil && !record.equal(previous[record.ID]) {
			err = record.verify(list.Cluster, d.verifier)
		}
		if err != nil {
			if !source.warned {
				n.log.Warn("ignoring an invalid entry in the node list", "list of", source.URL, "node", truncate(record.ID), "error", err)
			}
			source.warned = true // warn once: later lists would repeat the error
			continue
		}
		at.Path = source.url.Path
		at.RawPath = source.url.RawPath
		at.RawQuery = source.url.RawQuery
		valid = append(valid, listedNode{record, at})
	}
	return valid
}

// merge adds the valid entries of a list, and removes nodes that have moved or stay absent. It returns the new nodes.
func (n *nodes) merge(source *node, list nodeList) (discovered []*node) {
	d, valid := source.directory, n.verifyList(source, list)
	d.list.Cluster, d.list.Items = list.Cluster, nil

	n.mu.Lock()
	defer n.mu.Unlock()
	named := map[string]bool{}
	for _, record := range valid {
		named[record.ID] = true
		// n.newest never evicts entries, which would allow the replay of an outdated record.
		if newest, seen := n.newest[record.ID]; seen || len(n.newest) < maxRecordIndexes {
			n.newest[record.ID] = max(newest, record.Index)
		}
	}
	byOrigin, origins := map[string]*node{}, map[string]string{}
	for _, one := range n.list {
		byOrigin[origin(one.url)] = one
	}
	for _, record := range valid {
		if newest, seen := n.newest[record.ID]; !seen || record.Index < newest {
			continue
		}
		d.list.Items = append(d.list.Items, record.nodeRecord)
		at := origin(record.endpoint)
		origins[record.ID] = at
		if byOrigin[at] == nil && len(n.list) < maxNodes {
			config := source.Node
			config.URL, config.Transport = record.endpoint.String(), d.transport
			fresh := newNode(config, record.endpoint)
			fresh.discovered, fresh.directory = true, d
			byOrigin[at] = fresh
			n.list = append(n.list, fresh)
			discovered = append(discovered, fresh)
			n.log.Debug("discovered a node", "node", record.ID, "url", fresh.URL)
		}
		if one := byOrigin[at]; one != nil {
			one.id, one.region = record.ID, record.Region
		}
	}
	n.removeNodes(func(one *node) bool {
		one.missed++
		if named[one.id] {
			one.missed = 0
		}
		at, listed := origins[one.id]
		return one.missed >= maxMissed || (listed && at != origin(one.url))
	})
	return discovered
}

// removeNodes removes the idle discovered nodes for which unwanted returns true. The caller holds n.mu.
func (n *nodes) removeNodes(unwanted func(*node) bool) {
	n.list = slices.DeleteFunc(n.list, func(one *node) bool {
		drop := one.discovered && one != n.current && len(one.flights) == 0 && unwanted(one)
		if drop {
			one.hangUp()
		}
		return drop
	})
}

// origin returns the scheme, host and port of u in a form that can be compared.
func origin(u *url.URL) string {
	return u.Scheme + "://" + net.JoinHostPort(strings.ToLower(u.Hostname()), cmp.Or(u.Port(), "443"))
}
