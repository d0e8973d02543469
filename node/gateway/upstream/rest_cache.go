package upstream

import (
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/memlimit"
	"github.com/sallyport-gateway/sallyport/internal/restapi"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// restAPIs holds the tools of the REST APIs that are in use. All callers share them, since they depend only on the upstream's settings.
type restAPIs struct {
	loads lru.Cache[pipeline.UpstreamVersion, func() (*restAPI, error)]
}

type restAPI struct {
	*restapi.API
	listBytes int // the size of the tools' definitions
}

func newRESTAPIs() restAPIs {
	limits := lru.Limits{Entries: maxUpstreams, BytesFunc: memlimit.RESTAPIs.Bytes, Idle: time.Hour}
	return restAPIs{lru.New[pipeline.UpstreamVersion, func() (*restAPI, error)](limits)}
}

// get builds an upstream's tools on first use. Calls that arrive meanwhile wait for that work instead of repeating it.
func (r restAPIs) get(u *raftfsm.Upstream) (*restAPI, error) {
	version := pipeline.VersionOf(u)
	if load, ok := r.loads.Get(version); ok {
		return load()
	}
	load := r.loads.GetOrPut(version, func() func() (*restAPI, error) {
		return sync.OnceValues(func() (*restAPI, error) { return loadRESTAPI(u) })
	})
	api, err := load()
	if err == nil { // only now is the size known
		r.loads.PutSized(version, load, api.listBytes+len(u.OpenAPI.Extract), 0)
	}
	return api, err
}

func loadRESTAPI(u *raftfsm.Upstream) (*restAPI, error) {
	loaded, err := restapi.Load(u)
	if err != nil {
		return nil, pipeline.NewFault("has a description that this node cannot use ("+err.Error()+")", err)
	}
	api := &restAPI{API: loaded}
	for _, tool := range loaded.Tools() {
		api.listBytes += len(tool.Definition)
	}
	return api, nil
}
