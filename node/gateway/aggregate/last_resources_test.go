package aggregate

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestResourceURIsAreRememberedPerCallerUntilTheUpstreamStopsListingThem(t *testing.T) {
	const uri = "wiki://rules"
	requestOf := func(agent string) *pipeline.Request {
		return &pipeline.Request{Caller: identity.Caller{Agent: &raftfsm.Agent{Name: agent}}}
	}
	last, wiki := newLastResources(), target{Upstream: &raftfsm.Upstream{Name: "wiki"}, sharing: byCaller}
	for _, step := range []struct {
		name string
		list content.List
		want bool
	}{
		{"a list", content.List{Pages: []*content.Page{{Items: []content.Item{{Name: uri}}}}}, true},
		{"the loss of the account", content.List{Filtered: &content.Filtered{IsHiddenUnknown: true}}, true},
		{"an empty list", content.List{}, false},
	} {
		last.record(requestOf("A"), wiki, &step.list)
		if own, others := last.has(requestOf("A"), wiki, uri), last.has(requestOf("B"), wiki, uri); own != step.want || others {
			t.Errorf("after %s, remembered for the caller: %t, for another: %t; want %t and false", step.name, own, others, step.want)
		}
	}
}
