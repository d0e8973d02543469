package scim

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestFormerGroupNamesAreRememberedOnlyIfPoliciesUseThem(t *testing.T) {
	for level, want := range map[uint16]string{raftfsm.Level: "temps", raftfsm.OldestLevel: ""} {
		f := newFixtureAt(t, level)
		ann := f.user("ann")
		named := func(name string) string { return `{"displayName":"` + name + `","members":[{"value":"` + ann + `"}]}` }
		id, _ := f.want(http.StatusCreated, "POST", "/Groups", named("temps"))["id"].(string)
		f.want(http.StatusOK, "PUT", "/Groups/"+id, named("agency"))
		f.want(http.StatusOK, "PUT", "/Groups/"+id, named("external"))
		f.want(http.StatusNoContent, "DELETE", "/Groups/"+id, "")
		if got := strings.Join(f.Read().FormerGroupNames(f.scimUser(ann)), " "); got != want {
			t.Errorf("level %d: the former names are %q, want %q", level, got, want)
		}
	}
}

func TestCreatingANestedGroupLogsAWarning(t *testing.T) {
	f := newFixture(t)
	inner, _ := f.want(http.StatusCreated, "POST", "/Groups", `{"displayName":"eu","members":[{"value":"`+f.user("ann")+`"}]}`)["id"].(string)
	f.want(http.StatusCreated, "POST", "/Groups", `{"displayName":"temps","members":[{"value":"`+inner+`"}]}`)
	if log := f.log.String(); strings.Count(log, "nested groups") != 1 || !strings.Contains(log, "group=temps") {
		t.Errorf("the log is %q, want one warning about the nested groups of temps", log)
	}
}
