package scim

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOnlyAReplacedOrRemovedSCIMTokenRaisesAHealthCondition(t *testing.T) {
	for name, c := range map[string]struct {
		// steps are space-separated actions: "set=b" configures the SCIM token b, and "send=b" sends a request with it. The initial token is a.
		steps  string
		want   string
		writes int
	}{
		"a rotation":            {"set=b send=b", "", 0},
		"a stranger":            {"set=b send=x send=", "", 0},
		"a replaced token":      {"set=b send=a send=a send=x", "replaced", 1},
		"replaced twice":        {"set=b set=c send=a", "replaced", 1},
		"long forgotten":        {"set=b set=c set=d set=e set=f send=a", "", 0},
		"an edit and a silence": {"set=b send=a set=b wait", "replaced", 1},
		"repaired":              {"set=b send=a send=b send=b", "", 2},
		"undone":                {"set=b send=a set=a", "", 1},
		"a removed token":       {"set= send=a", "removed", 1},
		"turned off":            {"set= send=a wait", "", 1},
		"not turned off":        {"set= send=a wait send=a", "removed", 2},
	} {
		t.Run(name, func(t *testing.T) {
			f, state := newFixture(t), statetest.New(t, "https://gateway.example")
			f.Store = state.Store
			now, present, writes := time.Now(), "", 0
			f.server.now = func() time.Time { return now }
			f.intercept = func(raftfsm.Command) error {
				writes++
				return nil
			}
			for step := range strings.FieldsSeq("set=a " + c.steps) {
				switch verb, token, _ := strings.Cut(step, "="); verb {
				case "set":
					present = token
					p := raftfsm.IdentityProvider{Name: "corp"}
					if hash := sha256.Sum256([]byte(token)); token != "" {
						p.ProvisioningHash = hash[:]
					}
					f.must(&raftfsm.PutIdentityProvider{Provider: p})
				case "send":
					status := http.StatusUnauthorized
					if token == present {
						status = http.StatusOK
					}
					f.want(status, "GET", "/Users", "", "Authorization", "Bearer "+token)
				case "wait":
					now = now.Add(2 * removalNotice)
				}
			}
			got := Conditions(f.Read(), now)
			if (c.want == "" && len(got) > 0) || (c.want != "" && (len(got) != 1 || !strings.Contains(got[0].Message, c.want))) {
				t.Errorf("got the conditions %+v, want %q", got, c.want)
			}
			if writes != c.writes {
				t.Errorf("the requests caused %d writes, want %d", writes, c.writes)
			}
		})
	}
}
