package admin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// costlyRedaction returns the spec of a redaction whose regular expressions are expensive to compile. It has the given number of patterns,
// each of which contains x{1000} the given number of times.
func costlyRedaction(upstream string, patterns, repetitions int) string {
	var list []string
	for i := range patterns {
		list = append(list, fmt.Sprintf(`{"name":"p%d","expression":"E%s"}`, i, strings.Repeat("x{1000}", repetitions)))
	}
	return fmt.Sprintf(`{"upstreams":[%q],"patterns":[%s]}`, upstream, strings.Join(list, ","))
}

// largePolicy returns the spec of a policy with about 58 kB of Cedar text.
func largePolicy(team string) string {
	var tools []string
	for i := range 64 {
		tools = append(tools, fmt.Sprintf(`"%s-a/%0115d"`, team, i))
	}
	rule := fmt.Sprintf(`{"roles":["%s-a"],"tools":[%s]}`, team, strings.Join(tools, ","))
	return `{"allow":[` + strings.Repeat(rule+",", 5) + rule + `]}`
}

func TestOversizedNewRedactionsAndRedactionPatternsAreRefused(t *testing.T) {
	b := newCompany(t, "fin")
	b.wants(b.put("/v1/redactions/ids", costlyRedaction("fin-a", 1, 11)), http.StatusUnprocessableEntity, "lower the counts")
	b.wants(b.put("/v1/redactions/ids", costlyRedaction("fin-a", 26, 10)), http.StatusUnprocessableEntity, "split it")

	tooLarge := "E" + strings.Repeat("x{1000}", 11)
	stored := raftfsm.Redaction{Name: "ids", Upstreams: []string{"fin-a"}, Action: raftfsm.RedactionMask}
	for i := range 24 {
		stored.Patterns = append(stored.Patterns, raftfsm.RedactionPattern{Name: fmt.Sprint("p", i), Expression: tooLarge})
	}
	b.apply(&raftfsm.PutRedaction{Redaction: stored})
	b.wants(b.put("/v1/redactions/ids", costlyRedaction("fin-a", 24, 11)), http.StatusOK, "unchanged")
	b.wants(b.put("/v1/redactions/ids", costlyRedaction("fin-a", 1, 12)), http.StatusUnprocessableEntity, "lower the counts")
}

func TestTeamCannotExceedTheTotalSizeLimitForItsPoliciesOrRedactions(t *testing.T) {
	for _, c := range []struct {
		collection string
		spec       func(team string) string
		tooMany    int
	}{
		{"redactions", func(team string) string { return costlyRedaction(team+"-a", 10, 10) }, 3},
		{"policies", largePolicy, 40},
	} {
		t.Run(c.collection, func(t *testing.T) {
			b := newCompany(t, "fin", "hr")
			path := func(team string, i int) string { return fmt.Sprintf("/v1/%s/%s-n%d", c.collection, team, i) }
			var documents []string
			for i := range c.tooMany {
				documents = append(documents, document(path("fin", i), c.spec("fin")))
			}
			const refusal = "too large for team fin"
			for _, query := range []string{"?dryRun=true", ""} {
				b.wants(b.do("fin", http.MethodPost, wire.PathChanges+query, changeBody("", documents...)), http.StatusForbidden, refusal)
			}
			b.change(wire.RoleOwner, wire.PathChanges, changeBody("", documents...))

			put := func(team string, i int, spec string) answer {
				return b.do(wire.Role(team), http.MethodPut, path(team, i), document(path(team, i), spec))
			}
			b.wants(put("fin", c.tooMany, c.spec("fin")), http.StatusForbidden, refusal)
			oneMore := path("fin", c.tooMany)
			b.wants(b.do("fin", http.MethodPut, oneMore+"?dryRun=true", document(oneMore, c.spec("fin"))), http.StatusForbidden, refusal)
			b.wants(put("hr", 0, c.spec("hr")), http.StatusCreated, "")
			// A team that is over its size limit must still be able to apply its existing resources unchanged, and to add an agent.
			b.change("fin", wire.PathChanges, changeBody("", append(documents, document("/v1/agents/fin-b", `{}`))...))
			b.wants(b.do("fin", http.MethodDelete, path("fin", 0), ""), http.StatusNoContent, "")
		})
	}
}
