package policy

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSuggestedCedarReachesANestedArgument(t *testing.T) {
	for _, test := range []struct {
		limit              raftfsm.PolicyArgument
		permitted, refused string
	}{
		{raftfsm.PolicyArgument{Name: "opts.env", OneOf: []string{"dev"}}, `{"opts":{"env":"dev"}}`, `{"opts":{"env":"prod"}}`},
		{raftfsm.PolicyArgument{Name: "a.in.b-c", Like: "x*"}, `{"a":{"in":{"b-c":"xy"}}}`, `{"a":{}}`},
		{raftfsm.PolicyArgument{Name: "page.size", Min: new(int64(1)), Max: new(int64(9))}, `{"page":{"size":9}}`, `{"page":{"size":10}}`},
	} {
		condition, _ := NestedArgumentCondition(test.limit)
		text := "permit (principal, action, resource) when { " + condition + " };"
		e := New(newStore(t, map[string]string{"nested": text}))
		if !e.Check(finance(test.permitted)).Allowed || e.Check(finance(test.refused)).Allowed {
			t.Errorf("%s must permit %s and refuse %s", text, test.permitted, test.refused)
		}
	}
}
