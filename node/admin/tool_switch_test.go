package admin

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (b *bench) switchDeskTool(state, tool string) answer {
	return b.do(wire.RoleSecurity, http.MethodPost, wire.PathSwitch, `{"upstream":"desk","state":"`+state+`","tool":"`+tool+`"}`)
}

func (b *bench) countOffTools() int {
	return strings.Count(b.do(wire.RoleViewer, http.MethodGet, "/v1/tools", "").body, `"off":true`)
}

// assertOnlyRefundIsLost checks that the named callers are denied desk/refund, and that all other decisions are as before.
func assertOnlyRefundIsLost(t *testing.T, b *bench, before map[possibleCall]string, callers string) {
	t.Helper()
	want := maps.Clone(before)
	for caller := range strings.FieldsSeq(callers) {
		want[possibleCall{caller, "desk", "refund"}] = policytext.Denied
	}
	for call, got := range b.decisions() {
		if got != want[call] {
			t.Errorf("%v is %s, want %s", call, got, want[call])
		}
	}
}

func TestSwitchedOffToolIsDeniedToPresentAndFutureCallers(t *testing.T) {
	for _, level := range []uint16{raftfsm.Level12, raftfsm.Level13, raftfsm.Level} {
		b := newHelpDesk(t, level)
		b.put("/v1/policies/open", `{"cedar":"permit (principal, action, resource);"}`)
		b.give(wire.RoleOwner, `"group":"sales","tools":["refund"],"approverGroup":"leads"`)
		b.removeAccess(wire.RoleOwner, `"agent":"B","tool":"refund"`)
		b.removeAccess(wire.RoleOwner, `"agent":"A","tool":"get_a"`)
		before := b.decisions()

		off := b.switchDeskTool("off", "refund")
		b.wants(off, http.StatusOK, "Loses refund")
		if got, want := strings.Contains(off.body, "--prune"), level < raftfsm.FeatureEditsByHand.Level(); got != want {
			t.Errorf("level %d: the answer warns of a prune: got %t, want %t", level, got, want)
		}
		b.wants(b.switchDeskTool("off", "refund"), http.StatusOK, "off already")
		b.wants(b.give(wire.RoleOwner, `"agent":"A","tools":["refund"],"liftException":true`), http.StatusUnprocessableEntity, "no exception")
		assertOnlyRefundIsLost(t, b, before, "A B corp#ann corp#bob corp#cy corp#dee")
		b.put("/v1/agents/New", `{}`)
		b.wants(b.give(wire.RoleOwner, `"agent":"New",`+wholeServer), http.StatusOK, "May still not use refund")
		if got := b.countOffTools(); got != 1 {
			t.Errorf("level %d: %d tools are listed as off, want 1", level, got)
		}

		b.wants(b.switchDeskTool("on", "refund"), http.StatusOK, "can deny desk/refund stay, in policy forbid-B-desk-refund-")
		assertOnlyRefundIsLost(t, b, before, "")
		if got := b.countOffTools(); got != 0 {
			t.Errorf("level %d: %d tools are still listed as off, want none", level, got)
		}
	}
}

func TestSwitchingOnDeletesOnlyThePolicyOfTheSwitch(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.put("/v1/policies/never", `{"deny":[{"everyone":true,"tools":["desk/refund"]}]}`)
	b.put("/v1/policies/ended", `{"deny":[{"everyone":true,"tools":["*/*"],"until":"1999-01-01"}]}`)
	b.put("/v1/policies/trial", `{"deny":[{"everyone":true,"tools":["*/*"]}],"shadow":true}`)
	b.wants(b.switchDeskTool("on", "get_a"), http.StatusConflict, "is not switched off")
	b.wants(b.switchDeskTool("off", "get_*"), http.StatusOK, "")
	b.wants(b.switchDeskTool("on", "get_a"), http.StatusConflict, "in policy off-desk-get-")
	b.wants(b.switchDeskTool("off", "refund"), http.StatusOK, "")
	b.wants(b.switchDeskTool("on", "refund"), http.StatusOK, "stay, in policy never.")
	if got := b.countOffTools(); got != 3 {
		t.Errorf("%d tools are listed as off, want the 3 of desk", got)
	}
}

func TestMistakenSwitchesAndExceptionsAreRefused(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.put("/v1/policies/open", `{"cedar":"permit (principal, action, resource);"}`)
	b.put("/v1/teams/help", `{"owns":["desk*"],"urls":["https://desk.example"],"callers":["group/corp#*"]}`)
	b.tokens["help"] = b.mustIssue(wire.RoleOwner, "/v1/admin-tokens", `{"role":"team","team":"help"}`).Text
	off := func(role wire.Role, fields string) answer {
		return b.do(role, http.MethodPost, wire.PathSwitch, `{"state":"off",`+fields+`}`)
	}
	write := func(b *bench, spec string) answer {
		return b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody("", document("/v1/policies/p", spec)))
	}
	b.wants(b.switchDeskTool("off", "refnud"), http.StatusConflict, "no tool that matches refnud")
	b.wants(off(wire.RoleOwner, `"upstream":"desk","tool":"next","allowUnknown":true`), http.StatusOK, "")
	b.wants(off(wire.RoleOwner, `"upstream":"dsek","tool":"refund"`), http.StatusUnprocessableEntity, "dsek")
	b.wants(off(wire.RoleOperator, `"upstream":"desk","tool":"refund"`), http.StatusForbidden, "security")
	b.wants(off("help", `"upstream":"desk","tool":"refund"`), http.StatusForbidden, "")
	b.wants(b.removeAccess("help", `"group":"sales","exception":true`), http.StatusConflict, "teams cannot add")
	b.wants(b.removeAccess(wire.RoleOwner, `"group":"slaes","tool":"refund"`), http.StatusConflict, "no member of the group slaes")
	b.wants(b.removeAccess(wire.RoleOwner, `"role":"btos","tool":"refund"`), http.StatusConflict, "there is no role btos")
	b.wants(write(b, `{"allow":[{"everyone":true,"tools":["desk/*"]}]}`), http.StatusUnprocessableEntity, "only to deny rules")
	b.wants(write(b, `{"deny":[{"everyone":true,"agents":["A"],"tools":["desk/*"]}]}`), http.StatusUnprocessableEntity, "covers all callers")
	held := newHelpDesk(t, raftfsm.Level13)
	held.wants(write(held, `{"deny":[{"everyone":true,"tools":["desk/*"]}]}`), http.StatusConflict, "upgrade")
}

func TestOneToolIsTakenFromManyCallersByAnException(t *testing.T) {
	for _, c := range []struct {
		level                uint16
		holder, losers, says string
	}{
		{raftfsm.Level12, `"group":"sales"`, "corp#ann corp#bob corp#dee", "as an exception"},
		{raftfsm.Level, `"group":"sales"`, "corp#ann corp#bob corp#dee", "the access that other rules give to Dr. bob."},
		{raftfsm.Level, `"group":"leads"`, "corp#bob corp#cy corp#dee", "takes access from Dr. dee, for as long as their groups"},
		{raftfsm.Level, `"everyoneAt":"corp"`, "corp#ann corp#bob corp#cy corp#dee", "Agents that call on their own are not affected"},
		{raftfsm.Level, `"role":"bots"`, "A B", "as an exception"},
	} {
		b := newHelpDesk(t, c.level)
		b.recordSignIn("dee", 1)
		b.put("/v1/policies/wide", `{"allow":[{"groups":["corp#sales","corp#leads"],"users":["corp#dee"],"roles":["bots"],"tools":["desk/*"]}]}`)
		before := b.decisions()
		b.wants(b.removeAccess(wire.RoleSecurity, c.holder+`,"tool":"refund"`), http.StatusOK, c.says)
		assertOnlyRefundIsLost(t, b, before, c.losers)
		b.wants(b.give(wire.RoleSecurity, c.holder+`,"tools":["refund"],"liftException":true`), http.StatusOK, "is lifted")
		assertOnlyRefundIsLost(t, b, before, "")
	}
}

func TestReadOnlyAccessStoresOnlyAcceptedAndLiteralNames(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	const grant = `"user":"corp#new","tools":["*"],"readOnly":true`
	markReadOnly := func(names ...string) {
		for _, name := range names {
			b.apply(&raftfsm.PutTools{Upstream: "desk", Tools: []raftfsm.Tool{{Name: name, Digest: []byte("r"), ReadOnly: true}}})
		}
	}
	markReadOnly("*")
	b.wants(b.give(wire.RoleOwner, grant), http.StatusUnprocessableEntity, "marks none")
	markReadOnly("refund")
	b.wants(b.give(wire.RoleOwner, grant), http.StatusUnprocessableEntity, "not accepted")
	markReadOnly("list", "search")
	b.wants(b.give(wire.RoleOwner, grant), http.StatusOK, "are left out: refund.")
	stored := slices.Collect(b.store.Read().Policies())[0]
	if got, want := stored.Rules[0].Tools, []string{"desk/list", "desk/search"}; !slices.Equal(got, want) {
		t.Errorf("the policy has the tools %v, want %v", got, want)
	}
	b.wants(b.give(wire.RoleOwner, `"agent":"A","tools":["s*"],"readOnly":true`), http.StatusOK, "to use the tool search of desk")
}

func TestSwitchIsListedOnceInAPersonsAccess(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.give(wire.RoleOwner, `"group":"sales","tools":["refund"]`)
	b.switchDeskTool("off", "refund")
	if body := b.showAccess("corp#ann").body; strings.Count(body, `"effect":"forbid"`) != 1 {
		t.Errorf("the person's access is %s, want one forbid", body)
	}
}

func TestReadOnlyAccessWarnsOfOtherPermitsToWrite(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.apply(&raftfsm.PutTools{Upstream: "desk", Tools: []raftfsm.Tool{{Name: "list", Digest: []byte("r"), ReadOnly: true}}})
	b.put("/v1/policies/refunds", `{"allow":[{"groups":["corp#sales"],"tools":["desk/refund"]}]}`)
	b.wants(b.give(wire.RoleOwner, `"user":"corp#ann","tools":["*"],"readOnly":true`), http.StatusOK,
		"not read-only remains for Dr. ann, through policy refunds.")
	wantNoCaveat(t, b.give(wire.RoleOwner, `"user":"corp#cy","tools":["*"],"readOnly":true`))
}

func TestPermitWarnsOfDirectoryIDsUntilOneHasSignedIn(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	for _, name := range []string{"eve", "fay"} {
		entry := raftfsm.SCIMUser{ID: name, IdP: "corp", UserName: name + "@corp.example", User: "corp#" + name, Active: true}
		b.apply(&raftfsm.PutSCIMUser{SCIMUser: entry})
	}
	const grant = `"user":"eve@corp.example","tools":["get_a"]`
	b.wants(b.give(wire.RoleOwner, grant), http.StatusOK, "The id corp#eve comes from SCIM")
	b.recordSignIn("fay", b.now.UnixMilli())
	wantNoCaveat(t, b.give(wire.RoleOwner, grant))
}

func wantNoCaveat(t *testing.T, got answer) {
	t.Helper()
	if !strings.Contains(got.body, `"summary"`) || strings.Contains(got.body, `"caveats"`) {
		t.Errorf("the answer is %s, want a preview without caveats", got.body)
	}
}
