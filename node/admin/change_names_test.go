package admin

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	deskPath   = "/v1/upstreams/desk"
	deskSpec   = `{"url":"https://desk.example"}`
	deleteDesk = `{"delete":[{"kind":"Upstream","name":"desk"}]}`
	deskRule   = `{"agents":["A"],"tools":["desk/*"]}`
	wikiRule   = `{"agents":["A"],"tools":["wiki/*"]}`
)

func allowing(rules ...string) string { return `{"allow":[` + strings.Join(rules, ",") + `]}` }

func (b *bench) postByHand(role wire.Role, path, body string) answer {
	return b.do(role, http.MethodPost, path, body, wire.HeaderByHand, "true")
}

// wantsSpecOfX checks the policy x, which must not exist if want is empty.
func (b *bench) wantsSpecOfX(want string) {
	b.t.Helper()
	var got []byte
	if stored, ok := b.store.Read().Policy("x"); ok {
		got, _ = json.Marshal(manifest.Declared(manifest.PolicyOf(stored)).(*manifest.Policy).Spec)
	}
	if string(got) != want {
		b.t.Errorf("policy x has the spec %q, want %q", got, want)
	}
}

func TestDeletionRemovesTheNameFromPermitsAndRollbackRestoresBoth(t *testing.T) {
	const (
		same     = "unchanged"
		approval = `{"agents":["A"],"tools":["desk/refund"],"approval":{"by":"user"}}`
		limit    = `"arguments":{"n":{"max":1}},"until":"2099-01-01"}`
	)
	atDesk := func(callers string) string { return allowing(`{` + callers + `,"tools":["desk/*"]}`) }
	ofA := func(items string) string { return allowing(`{"agents":["A"],` + items) }
	for name, c := range map[string]struct{ deleted, before, after string }{
		"only server":    {deskPath, ofA(`"tools":["desk/*"],"prompts":["desk/*"],"resources":["desk/*"]}`), ""},
		"one server":     {deskPath, ofA(`"tools":["desk/*","wiki/*"],` + limit), ofA(`"tools":["wiki/*"],` + limit)},
		"last tool":      {deskPath, ofA(`"tools":["desk/*"],"prompts":["wiki/*"],` + limit), ofA(`"prompts":["wiki/*"],"until":"2099-01-01"}`)},
		"approval":       {deskPath, allowing(deskRule, approval), allowing(approval)},
		"other names":    {deskPath, ofA(`"tools":["desk*/*","desk2/*","wiki/desk"]}`), same},
		"denial":         {deskPath, `{"deny":[` + deskRule + `]}`, same},
		"Cedar":          {deskPath, `{"cedar":"permit (principal, action, resource in Upstream::\"desk\");"}`, same},
		"only agent":     {"/v1/agents/A", allowing(deskRule), ""},
		"one agent":      {"/v1/agents/A", atDesk(`"agents":["A","B"],"roles":["A"]`), atDesk(`"agents":["B"],"roles":["A"]`)},
		"built-in agent": {"/v1/agents/interactive", atDesk(`"agents":["interactive"]`), same},
		"role":           {"/v1/roles/r", atDesk(`"roles":["r"]`), ""},
		"agents' role":   {"/v1/roles/bots", atDesk(`"roles":["bots"]`), same},
		"provider": {
			"/v1/identityproviders/corp", atDesk(`"groups":["corp#sales","corp2#sales"],"users":["corp#ann"],"everyoneAt":["corp"]`),
			atDesk(`"groups":["corp2#sales"]`),
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHelpDesk(t, raftfsm.Level)
			for _, path := range []string{"/v1/roles/r", "/v1/roles/bots", "/v1/agents/interactive"} {
				b.editByHand(path, `{}`)
			}
			b.editByHand("/v1/policies/x", c.before)
			before := b.decisions()
			b.editByHand(c.deleted, "")
			b.wantsSpecOfX(strings.Replace(c.after, same, c.before, 1))
			for call, verdict := range b.decisions() {
				if verdict == policytext.Allowed && before[call] != verdict {
					t.Errorf("%v is allowed after the deletion, want %s", call, before[call])
				}
			}
			b.wants(b.postByHand(wire.RoleOwner, b.lastRollback(), `{}`), http.StatusOK, `"created"`)
			b.wantsSpecOfX(c.before)
		})
	}
}

func TestDeletionEditsNoPolicyThatMayComeFromFiles(t *testing.T) {
	const path = "/v1/policies/x"
	first, last := allowing(deskRule), allowing(deskRule, wikiRule)
	for name, prepare := range map[string]func(*bench){
		"applied":            func(b *bench) { b.put(path, last) },
		"applied and edited": func(b *bench) { b.put(path, first) },
		"adopted and edited": func(b *bench) {
			b.editByHand(path, first)
			b.put(path, first)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHelpDesk(t, raftfsm.Level)
			prepare(b)
			b.editByHand(path, last)
			b.wants(b.postByHand(wire.RoleOwner, wire.PathChanges, deleteDesk), http.StatusOK, "there is no server desk")
			b.wantsSpecOfX(last)
		})
	}
}

func TestPruneAndDryRunEditNoRule(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.editByHand("/v1/policies/x", allowing(deskRule))
	b.wants(b.postByHand(wire.RoleViewer, wire.PathChanges+"?dryRun=true", deleteDesk), http.StatusOK, "policy/x is deleted")
	prune := changeBody(`"prune":true,`, document("/v1/upstreams/u", plainUpstream))
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, prune), http.StatusOK, "there is no server desk")
	b.wantsSpecOfX(allowing(deskRule))
}

func TestDeletionByAProgramLeavesPoliciesWrittenByHand(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.editByHand("/v1/policies/x", allowing(deskRule, wikiRule))
	if got := b.change(wire.RoleOwner, wire.PathChanges, `{"strict":true,`+deleteDesk[1:]); len(got.Items) != 1 {
		t.Errorf("got the items %+v, want only the requested deletion", got.Items)
	}
	b.wantsSpecOfX(allowing(wikiRule))
	b.wantsPoliciesByHand("x")
	b.wants(b.do(wire.RoleOwner, http.MethodDelete, "/v1/upstreams/wiki", ""), http.StatusNoContent, "")
	b.wantsSpecOfX("")
}

func TestDeletionDuringAnUpgradeRemovesPermitsButNoMarks(t *testing.T) {
	b := newHelpDesk(t, raftfsm.FeatureRestrictionsByHand.Level()-1)
	b.editByHand("/v1/policies/x", allowing(deskRule, wikiRule))
	for range 2 { // the first deletion must not make the next policy of that name look like one from files
		b.put(deskPath, deskSpec)
		b.editByHand("/v1/policies/y", allowing(deskRule))
		b.change(wire.RoleOwner, wire.PathChanges, deleteDesk)
		b.wantsPoliciesByHand("x")
	}
	b.editByHand("/v1/upstreams/wiki", "")
	b.wantsSpecOfX(allowing(deskRule))
}

func TestWhoeverMayDeleteRemovesPermitsButCannotGiveThemBack(t *testing.T) {
	for _, role := range []wire.Role{wire.RoleOperator, "fin"} {
		b := newCompany(t, "fin", "hr")
		spec := allowing(`{"agents":["fin-a","shared-bot"],"tools":["hr-a/*"]}`)
		const deletion = `{"delete":[{"kind":"Agent","name":"fin-a"}]}`
		b.editByHand("/v1/policies/x", spec)
		b.wants(b.postByHand("hr", wire.PathChanges, deletion), http.StatusForbidden, "")
		b.wantsSpecOfX(spec)

		b.wants(b.postByHand(role, wire.PathChanges, deletion), http.StatusOK, "needs the role owner or security")
		b.wants(b.postByHand(role, b.lastRollback(), `{}`), http.StatusForbidden, "")
		b.wantsSpecOfX(strings.Replace(spec, `"fin-a",`, "", 1))
		b.wants(b.postByHand(wire.RoleSecurity, b.lastRollback(), `{}`), http.StatusOK, "")
		b.wantsSpecOfX(spec)
	}
}

func TestCreationNotesExistingAccessOnEveryRoute(t *testing.T) {
	const server, agent, role, provider = "/v1/upstreams/new", "/v1/agents/new", "/v1/roles/new", "/v1/identityproviders/new"
	specs := map[string]string{
		server: plainUpstream, agent: `{}`, role: `{}`,
		provider: `{"issuer":"https://new.example","clientID":"c","scopes":["offline_access"]}`,
	}
	atDesk := func(callers string) string { return allowing(`{` + callers + `,"tools":["desk/*"]}`) }
	for name, c := range map[string]struct{ path, policy, says string }{
		"server":          {server, allowing(`{"agents":["A"],"prompts":["new/*"]}`), "for agent A (policy x)"},
		"pattern":         {server, allowing(`{"groups":["corp#sales"],"tools":["n*/get"]}`), "for group corp#sales (policy x)"},
		"other pattern":   {server, allowing(`{"agents":["A"],"tools":["d*/*"]}`), ""},
		"expired permit":  {server, allowing(`{"agents":["A"],"tools":["new/*"],"until":"2001-01-01"}`), ""},
		"agent":           {agent, atDesk(`"agents":["new"]`), "to desk (policy x, for agent new)"},
		"agent's role":    {agent, atDesk(`"roles":["r"]`), "to desk (policy x, for role r)"},
		"other agent":     {agent, allowing(deskRule), ""},
		"denial":          {agent, `{"deny":[{"agents":["new"],"tools":["desk/*"]}]}`, ""},
		"role":            {role, atDesk(`"roles":["new"]`), "to desk (policy x, for role new)"},
		"role in Cedar":   {role, `{"cedar":"permit (principal, action, resource) when { principal in Role::\"new\" };"}`, "policy x"},
		"provider":        {provider, atDesk(`"everyoneAt":["new"]`), "for provider new"},
		"provider's role": {provider, atDesk(`"roles":["r"]`), "for role r"},
		"other provider":  {provider, atDesk(`"groups":["corp#new"]`), ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHelpDesk(t, raftfsm.Level)
			b.editByHand("/v1/roles/r", `{"agents":["new"],"users":["new#ann"]}`)
			b.editByHand("/v1/policies/x", c.policy)
			file := document(c.path, specs[c.path])
			var put wire.Applied[json.RawMessage]
			if err := json.Unmarshal([]byte(b.do(wire.RoleOwner, http.MethodPut, c.path+"?dryRun=true", file).body), &put); err != nil {
				t.Fatal(err)
			}
			applied := b.applyAll(wire.RoleOwner, "?dryRun=true", file).Items[0]
			changed := b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"strict":true,`, file)).Items[0]
			isWanted := func(note string) bool {
				return strings.HasPrefix(note, "existing rules") && strings.Contains(note, c.says)
			}
			for route, notes := range map[string][]string{"put": put.Notes, "apply": applied.Notes, "change": changed.Notes} {
				if slices.ContainsFunc(notes, isWanted) != (c.says != "") {
					t.Errorf("%s: got the notes %q, want the access %q", route, notes, c.says)
				}
			}
		})
	}
}

func TestCreationDoesNotNoteThePoliciesThatComeWithIt(t *testing.T) {
	if got := newBench(t).runPipeline()["agent/A"]; len(got.Warnings) > 0 {
		t.Errorf("got the warnings %q, want none", got.Warnings)
	}
}

func TestAccessOfADeletedNameCanBeRemoved(t *testing.T) {
	const provider = "/v1/identityproviders/corp"
	for _, c := range []struct{ deleted, holder string }{
		{deskPath, `"agent":"A"`},
		{deskPath, `"group":"sales"`},
		{"/v1/agents/A", `"agent":"A"`},
		{provider, `"group":"corp#sales"`},
		{provider, `"user":"corp#ann"`},
		{provider, `"everyoneAt":"corp"`},
	} {
		t.Run(c.deleted+c.holder, func(t *testing.T) {
			b := newHelpDesk(t, raftfsm.Level)
			b.put("/v1/identityproviders/staff", `{"clientID":"c","issuer":"https://staff.example"}`)
			b.put("/v1/roles/r", `{"agents":["A"]}`)
			b.put("/v1/policies/wide", allowing(`{"roles":["r"],"tools":["*/get_a"]}`))
			before := b.decisions()
			b.wants(b.give(wire.RoleOwner, c.holder+","+wholeServer), http.StatusOK, "")
			b.editByHand(c.deleted, "")
			b.wants(b.removeAccess(wire.RoleOwner, c.holder), http.StatusOK, `"outcome":"deleted"`)
			if after := b.decisions(); !maps.Equal(before, after) {
				t.Errorf("got the decisions %v, want those from before the permit, without an exception: %v", after, before)
			}
			if c.deleted != provider {
				b.wants(b.removeAccess(wire.RoleOwner, c.holder), http.StatusNotFound, "there is no")
			}
		})
	}
}

func TestRemovingADeletedAgentsAccessNamesTheRolesThatStillListIt(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.put("/v1/roles/bots", `{"agents":["A"]}`)
	b.editByHand("/v1/agents/A", "")
	b.wants(b.removeAccess(wire.RoleOwner, `"agent":"A"`), http.StatusNotFound, "sallyport set role bots agents-=A")
	b.wants(b.removeAccess(wire.RoleOwner, `"agent":"typo"`), http.StatusNotFound, "sallyport get agents")
}
