package scim

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestGroupsKeepOnlyTheNamesThatRulesUse(t *testing.T) {
	for isUpgraded, want := range map[bool]string{true: "temps", false: ""} {
		f, state := newFixture(t), statetest.New(t, "https://gateway.example")
		corp, _ := f.Read().IdentityProvider("corp")
		state.Must(&raftfsm.PutIdentityProvider{Provider: *corp})
		if isUpgraded {
			state.RaiseLevel()
		}
		f.State, f.next = state.State, state.Applied()
		ann := f.user("ann")
		named := func(name string) string { return `{"displayName":"` + name + `","members":[{"value":"` + ann + `"}]}` }
		id, _ := f.want(http.StatusCreated, "POST", "/Groups", named("temps"))["id"].(string)
		f.want(http.StatusOK, "PUT", "/Groups/"+id, named("agency"))
		f.want(http.StatusOK, "PUT", "/Groups/"+id, named("external"))
		f.want(http.StatusNoContent, "DELETE", "/Groups/"+id, "")
		if got := strings.Join(f.Read().FormerGroupNames(f.account(ann)), " "); got != want {
			t.Errorf("upgraded: %t: the former names are %q, want %q", isUpgraded, got, want)
		}
	}
}

func TestNestedGroupIsReported(t *testing.T) {
	f := newFixture(t)
	inner, _ := f.want(http.StatusCreated, "POST", "/Groups", `{"displayName":"eu","members":[{"value":"`+f.user("ann")+`"}]}`)["id"].(string)
	f.want(http.StatusCreated, "POST", "/Groups", `{"displayName":"temps","members":[{"value":"`+inner+`"}]}`)
	if log := f.log.String(); strings.Count(log, "nested groups") != 1 || !strings.Contains(log, "group=temps") {
		t.Errorf("the log is %q, want one warning about the nested groups of temps", log)
	}
}
