package bridge

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// fakeInternet is an HTTP transport that answers health checks and requests for the node list for any host. It has no sockets,
// so it works under synctest.
type fakeInternet struct {
	mu sync.Mutex
	// lists maps a host name to the list of cluster nodes that the host serves. Hosts without an entry serve the list under "".
	lists    map[string]nodeList
	down     map[string]bool
	measured map[string]bool
	cache    []byte
}

func newInternet(list nodeList) *fakeInternet {
	return &fakeInternet{lists: map[string]nodeList{"": list}, down: map[string]bool{}, measured: map[string]bool{}}
}

// RoundTrip simulates distance: a request takes 10 ms if the host's name begins with "near", and 100 ms otherwise.
func (f *fakeInternet) RoundTrip(r *http.Request) (*http.Response, error) {
	host := r.URL.Host
	time.Sleep(map[bool]time.Duration{true: 10, false: 100}[strings.HasPrefix(host, "near")] * time.Millisecond)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.down[host] {
		return refusing{}.RoundTrip(r)
	}
	f.measured[host] = true
	var body []byte
	if r.URL.Path == "/v1/nodes" {
		list, own := f.lists[host]
		if !own {
			list = f.lists[""]
		}
		body, _ = json.Marshal(list)
	}
	return &http.Response{StatusCode: http.StatusOK, TLS: &tls.ConnectionState{}, Body: io.NopCloser(strings.NewReader(string(body)))}, nil
}

func (f *fakeInternet) Load() ([]byte, error) {
	if f.cache == nil {
		return nil, fs.ErrNotExist
	}
	return f.cache, nil
}

func (f *fakeInternet) Save(data []byte) error {
	f.cache = data
	return nil
}

func (f *fakeInternet) change(edit func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	edit()
}

// connect creates a relay's node pool with the single configured node https://given, and waits until the pool has chosen a node to use. The
// parameter ca is the CA certificate that the user has configured, if any.
func (f *fakeInternet) connect(t *testing.T, ca []byte) *nodes {
	t.Helper()
	discovery := &Discovery{CA: ca, Cache: f, Transport: func([]byte) http.RoundTripper { return f }}
	n := find(t, Node{URL: "https://given/mcp", Transport: f, Discovery: discovery})
	t.Cleanup(n.close)
	<-n.chosen
	return n
}

func (n *nodes) hosts() (current string, all []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, one := range n.list {
		all = append(all, one.url.Host)
	}
	return n.current.url.Host, all
}

// newList creates a cluster CA, and returns a signed node list with one node for each host. A host name such as "far-2" puts its
// node in the region "far".
func newList(t *testing.T, hosts ...string) nodeList {
	t.Helper()
	authority, err := crypto.NewAuthority(testCluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	list := nodeList{Cluster: testCluster, Authority: string(authority.CertPEM())}
	for _, host := range hosts {
		region, _, _ := strings.Cut(host, "-")
		list.Items = append(list.Items, signed(t, authority, nodeRecord{ID: host, Region: region, Role: "edge", URL: "https://" + host}))
	}
	return list
}

func TestRelayLearnsTheClusterCAFromItsNodeIfNoClusterCAIsConfigured(t *testing.T) {
	list, foreign := newList(t, "near"), newList(t)
	silent := list
	silent.Authority = ""
	for name, c := range map[string]struct {
		list     nodeList
		ca, want string
	}{
		"no CA":                     {list, "", "near"},
		"no cluster CA":             {list, string(pemOf([]byte("a company's CA"))), "near"},
		"the cluster's CA":          {silent, list.Authority, "near"},
		"the CA of another cluster": {list, foreign.Authority, "given"},
		"an older node":             {silent, "", "given"},
	} {
		synctest.Test(t, func(t *testing.T) {
			if got, _ := newInternet(c.list).connect(t, []byte(c.ca)).hosts(); got != c.want {
				t.Errorf("%s: %s is used, want %s", name, got, c.want)
			}
		})
	}
}

func TestRelayAcceptsANewClusterCAOnlyFromTheNodeThatTheUserConfigured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newInternet(newList(t, "near"))
		f.lists["near"] = newList(t, "near-forged")
		n := f.connect(t, nil)
		f.change(func() { f.down["given"] = true })
		time.Sleep(3 * scanInterval)
		if _, all := n.hosts(); slices.Contains(all, "near-forged") {
			t.Errorf("the nodes are %q, want none that a discovered node has signed itself", all)
		}

		replacement := newList(t, "far")
		f.change(func() { f.down["given"], f.lists["given"] = false, replacement })
		time.Sleep(3 * scanInterval)
		if current, all := n.hosts(); current == "near" || !slices.Equal(all, []string{"given", "far"}) {
			t.Errorf("%s of %q is used, want only the nodes of the new CA", current, all)
		}
	})
}

func TestCachedNodesAreUsedOnlyIfTheConfiguredNodeIsDown(t *testing.T) {
	list, foreign := newList(t, "near", "far"), newList(t)
	for name, c := range map[string]struct {
		between func(*fakeInternet)
		ca      string
		up      bool
		want    string
	}{
		"learned CA":    {want: "near"},
		"configured CA": {ca: list.Authority, want: "near"},
		"another CA":    {ca: foreign.Authority, want: "given"},
		"expired":       {between: func(*fakeInternet) { time.Sleep(maxCacheAge + time.Hour) }, want: "given"},
		"corrupt":       {between: func(f *fakeInternet) { f.cache = f.cache[:20] }, want: "given"},
		"newer format": {
			between: func(f *fakeInternet) {
				f.cache = []byte(strings.Replace(string(f.cache), `"format":1`, `"format":2`, 1))
			}, want: "given",
		},
		"removed since": {between: func(f *fakeInternet) { f.lists[""] = nodeList{Authority: list.Authority} }, up: true, want: "given"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newInternet(list)
			f.connect(t, nil).close()
			f.down["given"] = !c.up
			if c.between != nil {
				c.between(f)
			}
			if got, _ := f.connect(t, []byte(c.ca)).hosts(); got != c.want {
				t.Errorf("%s: %s is used, want %s", name, got, c.want)
			}
		})
	}
}

func TestNearestOfAThousandNodesIsFoundByProbingASample(t *testing.T) {
	hosts := []string{"near-0"}
	for i := range 999 {
		hosts = append(hosts, fmt.Sprintf("far%d-%d", i%30, i))
	}
	list := newList(t, hosts...)
	synctest.Test(t, func(t *testing.T) {
		f := newInternet(list)
		n := f.connect(t, nil)
		time.Sleep(measureTimeout)
		current, all := n.hosts()
		n.close()
		if current != "near-0" || len(all) != 1001 || len(f.measured) != 1+fullScanSample {
			t.Errorf("%s of %d nodes is used after measuring %d, want near-0 of 1001 after %d", current, len(all), len(f.measured), 1+fullScanSample)
		}
		tried := map[*node]bool{}
		for next := n.next(tried); next != nil; next = n.next(tried) {
			tried[next] = true
		}
		if len(tried) > maxDialAttempts+1 || !tried[n.list[0]] {
			t.Errorf("one request tries %d nodes, want the configured one and at most %d others", len(tried), maxDialAttempts)
		}
	})
}

func TestProbedNodesIncludeTheNearestNodeOfThePreviousRun(t *testing.T) {
	n := oneNode(t)
	discovered := n.merge(n.list[0], nodeList{Items: many(1000)})
	n.list[0].directory.cached.Nearest = "n700"
	if got := n.sample(discovered, 1); len(got) != 1 || got[0].id != "n700" {
		t.Errorf("the sample begins with %s, want n700", got[0].id)
	}
}
