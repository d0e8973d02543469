package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestMatrixOfGroupsAgreesWithTheMembersCalls(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	provider, _ := f.cluster.Read().IdentityProvider("corp")
	changed := *provider
	changed.GroupsClaim = "groups"
	f.apply(&raftfsm.PutIdentityProvider{Provider: changed})
	tokens := map[string]string{}
	for name, groups := range map[string][]string{"alice": {"staff", "finance"}, "bob": {"staff"}} {
		f.apply(&raftfsm.PutUser{User: raftfsm.User{
			ID: "corp#" + name, IdP: "corp", Subject: name, Groups: groups, GroupsTime: time.Now().UnixMilli(),
		}})
		tokens[name] = p.token("corp#" + name).Token
	}
	for server, group := range map[string]string{"wiki": "staff", "ledger": "finance", "vault": "nobody"} {
		f.upstream(server, newScriptedUpstream(t, onlyModernEra, serveSuccess).URL)
		f.apply(&raftfsm.PutTools{Upstream: server, Tools: []raftfsm.Tool{{Name: "t", Digest: []byte("d")}}})
		p.apply("Policy", "policies/"+server, fmt.Sprintf(`{"cedar":%q}`, fmt.Sprintf(
			`forbid (principal is User, action, resource in Upstream::%q) unless { principal in Group::"corp#%s" };`, server, group)))
	}

	var m wire.AccessMatrix
	assertSucceeds(t, json.Unmarshal([]byte(f.admin(http.MethodGet, "/v1/access/matrix?of=groups", "").body), &m))
	var got []string
	for _, row := range m.Rows {
		for i, cell := range row.Cells {
			server, served := m.Upstreams[i], 0
			if server == "crm" {
				continue
			}
			for _, member := range map[string][]string{"finance": {"alice"}, "staff": {"alice", "bob"}}[row.GroupName] {
				_, body := f.do(p.rt, f.modern(server, "1", "t", "{}", "Authorization", "Bearer "+tokens[member]))
				served += strings.Count(body, `"result"`)
			}
			assertThat(t, "as many members with access as were served", cell.MembersWithAccess == served, row.Group, server, cell, served)
			got = append(got, row.GroupName+" "+server+" "+cell.Verdict)
		}
	}
	const want = "finance ledger allowed, finance wiki conditional, staff ledger conditional, staff wiki allowed"
	assertThat(t, want, strings.Join(got, ", ") == want, got)
}
