package credential

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEveryGrantTypeDefinesTheTokenRequestAndErrorAdviceThatItNeeds(t *testing.T) {
	for _, grant := range raftfsm.Grants() {
		source := (&raftfsm.Upstream{Grant: grant}).Source()
		row := tokenGrants[grant]
		if got, want := row.fetch != nil, source == raftfsm.SourceServiceToken; got != want {
			t.Errorf("tokenGrants[%s] has a fetch function: %v, want %v", grant, got, want)
		}
		if got, want := row.exchange != nil, source == raftfsm.SourceExchange; got != want {
			t.Errorf("tokenGrants[%s] has an exchange function: %v, want %v", grant, got, want)
		}
		hasAdvice := row.audienceAdvice != nil || row.refusalAdvice != nil
		if want := source == raftfsm.SourceServiceToken || source.IsFromSignIn(); hasAdvice != want {
			t.Errorf("tokenGrants[%s] has advice after a refusal: %v, want %v", grant, hasAdvice, want)
		}
	}
}
