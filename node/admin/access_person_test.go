package admin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const everyoneAtDesk = `{"allow":[{"everyoneAt":["corp"],"tools":["desk/*"]}]}`

// newDeskWithNickname is newHelpDesk with a directory that knows corp#ann as corp#nick.
func newDeskWithNickname(t *testing.T, isVerified bool) *bench {
	b := newHelpDesk(t, raftfsm.Level)
	stored, _ := b.store.Read().User("corp#ann")
	ann := *stored
	ann.Email = "ann@corp.example"
	ann.EmailVerified = isVerified
	b.apply(&raftfsm.PutUser{User: ann})
	b.apply(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "s", IdP: "corp", UserName: ann.Email, User: "corp#nick", Active: true}})
	return b
}

func (b *bench) checkRefund(user string) answer {
	question := `{"agent":"interactive","upstream":"desk","item":"refund","user":"` + user + `"}`
	return b.do(wire.RoleOwner, http.MethodPost, wire.PathPolicyCheck, question)
}

func (b *bench) showAccess(user string) answer {
	return b.do(wire.RoleOwner, http.MethodGet, wire.PathAccess+"?user="+strings.ReplaceAll(user, "#", "%23"), "")
}

func TestExceptionIsMadeAndLiftedUnderAnyNameOfAPerson(t *testing.T) {
	for _, isVerified := range []bool{true, false} {
		t.Run(fmt.Sprint("verified=", isVerified), func(t *testing.T) { newDeskWithNickname(t, isVerified).makeAndLiftExceptions() })
	}
}

func (b *bench) makeAndLiftExceptions() {
	b.put("/v1/policies/all", everyoneAtDesk)
	names := []string{"corp#ann", "corp#nick", "ann@corp.example"}
	for _, removed := range names {
		for _, given := range names {
			removal := b.removeAccess(wire.RoleOwner, `"tool":"refund","user":"`+removed+`"`)
			b.wants(removal, http.StatusOK, `"count":2`)
			b.wants(b.checkRefund(given), http.StatusOK, `"allowed":false`)
			b.wants(b.showAccess(given), http.StatusOK, `"name":"refund","verdict":"denied"`)
			b.wants(b.checkRefund("corp#bob"), http.StatusOK, `"allowed":true`)
			lifting := b.give(wire.RoleOwner, `"tools":["refund"],"liftException":true,"user":"`+given+`"`)
			b.wants(lifting, http.StatusOK, `"count":2`)
			b.wants(b.checkRefund(removed), http.StatusOK, `"allowed":true`)
		}
	}
}

func TestPermitHoldsForOneIDButItsRemovalForAll(t *testing.T) {
	b := newDeskWithNickname(t, true)
	b.wants(b.give(wire.RoleOwner, `"tools":["refund"],"user":"corp#nick"`), http.StatusOK, "seems to sign in as corp#ann")
	b.wants(b.checkRefund("corp#ann"), http.StatusOK, `"allowed":false`)
	b.wants(b.give(wire.RoleOwner, `"tools":["refund"],"user":"ann@corp.example"`), http.StatusOK, "(corp#ann)")
	b.wants(b.removeAccess(wire.RoleOwner, `"user":"corp#nick"`), http.StatusOK, "as an exception")
	b.wants(b.checkRefund("corp#ann"), http.StatusOK, `"allowed":false`)
}

func TestUnverifiedAddressGetsNoPermitAndItsExceptionOutlastsTheLink(t *testing.T) {
	b := newDeskWithNickname(t, false)
	b.put("/v1/policies/all", everyoneAtDesk)
	b.wants(b.give(wire.RoleOwner, `"tools":["refund"],"user":"ann@corp.example"`), http.StatusConflict, "signs in as corp#ann, but")
	b.wants(b.removeAccess(wire.RoleOwner, `"user":"ann@corp.example"`), http.StatusOK, "as an exception")
	stored, _ := b.store.Read().User("corp#ann")
	renamed := *stored
	renamed.Email = "other@corp.example"
	b.apply(&raftfsm.PutUser{User: renamed})
	b.wants(b.checkRefund("corp#ann"), http.StatusOK, `"allowed":false`)
	b.wants(b.checkRefund("corp#nick"), http.StatusOK, `"allowed":false`)
	b.wants(b.checkRefund("corp#bob"), http.StatusOK, `"allowed":true`)
}

func TestReportNamesTheExceptionThatStopsAChosenClient(t *testing.T) {
	b := newDeskWithNickname(t, false)
	b.put("/v1/agents/Own", `{"clients":["corp#app"]}`)
	b.put("/v1/policies/all", `{"allow":[{"everyoneAt":["corp"],"agents":["Own"],"tools":["desk/*"]}]}`)
	b.put("/v1/policies/chosen", `{"deny":[{"agents":["interactive"],"tools":["desk/*"]}]}`)
	b.put("/v1/policies/not-nick", `{"deny":[{"users":["corp#nick"],"tools":["desk/refund"]}]}`)
	b.wants(b.showAccess("corp#ann"), http.StatusOK, "not-nick")
}

func TestNewUserClaimWarnsOfRestrictionsThatCannotFollow(t *testing.T) {
	b := newDeskWithNickname(t, false)
	b.put("/v1/identityproviders/corp", `{"clientID":"c","issuer":"https://login.example","claims":{"user":"uid"}}`)
	b.put("/v1/policies/out", `{"deny":[{"users":["corp#ann","corp#nick","corp#stranger"],"tools":["desk/*"]}]}`)
	edit := document("/v1/identityproviders/corp", `{"clientID":"c","issuer":"https://login.example","claims":{"user":"oid"}}`)
	got := b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody("", edit))
	b.wants(got, http.StatusOK, "policy out may no longer restrict 1 user whose sub is not known (corp#stranger)")
}

func TestPeopleAreJudgedThroughAllTheirOwnAgents(t *testing.T) {
	const onlyOwn = `permit (principal == Agent::"Own", action, resource) when { context has onBehalfOf };
		forbid (principal == Agent::"interactive", action, resource);`
	for spec, want := range map[string]string{
		`{"clients":["https://app.example/client.json"]}`: policytext.Allowed, `{"clients":["corp#app"]}`: policytext.Allowed,
		`{"selfService":"30d"}`: policytext.Allowed, `{"clients":["k8s#workload"]}`: policytext.Denied, `{}`: policytext.Denied,
	} {
		t.Run(spec, func(t *testing.T) {
			b := newHelpDesk(t, raftfsm.Level)
			b.put("/v1/agents/Own", spec)
			b.put("/v1/policies/all", everyoneAtDesk)
			b.put("/v1/policies/chosen", fmt.Sprintf(`{"cedar":%q}`, onlyOwn))
			b.wants(b.showAccess("corp#ann"), http.StatusOK, `"name":"refund","verdict":"`+want)
			if want == policytext.Denied {
				return
			}
			b.wants(b.checkRefund("corp#ann"), http.StatusOK, `"betterAgent":"Own"`)
			approval := b.give(wire.RoleOwner, `"tools":["refund"],"group":"sales","approverGroup":"leads"`)
			b.wants(approval, http.StatusOK, "Other rules still let Dr. cy and Dr. dee call without approval")
			b.wants(b.give(wire.RoleOwner, `"tools":["*"],"group":"other"`), http.StatusOK, "Dr. dee")
			b.wants(b.removeAccess(wire.RoleOwner, `"group":"other"`), http.StatusOK, "Dr. dee, through policy all.")
			b.wants(b.removeAccess(wire.RoleOwner, `"agent":"Own"`), http.StatusOK, "also takes access from Dr. ann")
		})
	}
}

func TestAccessReportSaysWhichOwnAgentAGuardMisses(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.put("/v1/agents/Own", `{"selfService":"30d"}`)
	b.put("/v1/policies/all", `{"allow":[{"everyoneAt":["corp"],"agents":["Own"],"tools":["desk/*"]}]}`)
	b.put("/v1/redactions/mail", `{"classes":["email"],"agents":["interactive"]}`)
	b.wants(b.showAccess("corp#ann"), http.StatusOK, "in results, except through the agent Own")
}
