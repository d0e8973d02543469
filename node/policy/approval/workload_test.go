package approval

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// askAs files a request as a job of a repository, and returns its id and the call's digest.
func (d desk) askAs(repository string) (string, Digest) {
	d.t.Helper()
	job := identity.Caller{Agent: &raftfsm.Agent{Name: "A"}, Token: "jwt"}
	job.Workload = person.NewWorkload("gh#repo:"+repository, map[string]string{"repository": repository}, nil)
	d.cfg.Authenticate = func(context.Context, http.Header, string) (identity.Caller, error) { return job, nil }
	request := d.requestFor("{}", "leads")
	request.Call.Forms = []Digest{{1}}
	id, err := d.Request(d.t.Context(), request)
	if err != nil {
		d.t.Fatal(err)
	}
	return id, request.Call.Digest(job)
}

func TestGrantedApprovalBelongsToOneWorkloadAndADenialToTheAgent(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		granted, _ := d.askAs("acme/web")
		if err := d.Decide(t.Context(), granted, "corp#lee", true, ""); err != nil {
			t.Fatal(err)
		}
		a, _ := d.state.Read().Approval(granted)
		s := Summarize(d.state.Read(), a, time.Now())
		if !strings.Contains(s.Caller, "gh#repo:acme/web") || s.Claims["repository"] != "acme/web" {
			t.Errorf("approvers see %q with %v, want the workload and its claims", s.Caller, s.Claims)
		}
		second, digest := d.askAs("acme/docs")
		if err := d.Use(t.Context(), Use{ID: granted, Digest: digest, Attempt: "a"}); second == granted || !errors.Is(err, ErrNotUsable) {
			t.Errorf("another workload got the request %s and the error %v, want its own request and ErrNotUsable", second, err)
		}
		if err := d.Decide(t.Context(), second, "corp#lee", false, "no"); err != nil {
			t.Fatal(err)
		}
		if third, _ := d.askAs("acme/site"); third != second {
			t.Errorf("a third workload got the request %s, want the denial %s", third, second)
		}
	})
}
