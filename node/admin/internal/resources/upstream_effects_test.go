package resources

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// upstreamVerdicts reports in which ways an edit of an upstream is sensitive, for example because it sends credentials elsewhere. The edit
// changes `old`, which must be stored in v, to `next`.
func upstreamVerdicts(v raftfsm.View, old, next *raftfsm.Upstream) map[string]bool {
	put, draft := &raftfsm.PutUpstream{Upstream: *next}, v.Draft()
	err := draft.Apply(put)
	stored, _ := draft.Read().Upstream(old.Name)
	return map[string]bool{
		"endpoint":    endpointChange(old, next) != "",
		"destination": destinationChange(old, next) != "",
		"signIns":     old.Grant.OnBehalf() && redirectsSignIns(old, next),
		"assertions":  checkAssertionChange(wire.RoleOperator, old, next, false) != nil,
		"cloud":       redirectsCloudIdentity(v, put),
		"vault":       redirectsRefs(v, put),
		"vaultRoute":  reroutesRefs(old, next, false),
		"protected":   protectedUpstream(v, put) != "",
		"rebind":      needsRebind(old, next),
		"binding":     err == nil && next.Grant == old.Grant && stored.BindingIndex != old.BindingIndex,
	}
}

// changeValue sets v to a different value of the same type.
func changeValue(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("https://other.example/mcp")
	case reflect.Bool:
		v.SetBool(!v.Bool())
	case reflect.Struct:
		changeValue(v.Field(v.NumField() - 1))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		changeValue(v.Index(0))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("other"), reflect.Zero(v.Type().Elem()))
	default:
		v.Set(reflect.ValueOf('a').Convert(v.Type()))
	}
}

// The test edits each field of an upstream, and compares the security checks that the edit triggers with a golden file. A difference means
// that permissions have changed, so mention it in the changelog. Never change the "binding" result of a released field, because the Raft
// state machine computes it, and all nodes must agree.
func TestSensitiveUpstreamFieldsMatchTheGoldenFile(t *testing.T) {
	s, reacts := statetest.New(t, ""), map[string]map[string]bool{}
	s.Must(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, ProtectedLabels: []string{"team"}}})
	for _, grant := range []raftfsm.Grant{
		"none", "static", "client_credentials", "authorization_code", "token_exchange", "aws_sigv4", "google_id_token",
	} {
		name := strings.ReplaceAll(string(grant), "_", "-")
		s.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
			Name: name, URL: "https://a.example/mcp", Grant: grant, Labels: map[string]string{"team": "finance"}, Pin: true,
			Assertion: raftfsm.Assertion{Enabled: true, Email: true}, SecretRefs: []raftfsm.SecretRef{{Field: "clientKey"}},
		}})
		old, _ := s.Read().Upstream(name)
		for field := range reflect.TypeFor[raftfsm.Upstream]().Fields() {
			next := *old
			changeValue(reflect.ValueOf(&next).Elem().FieldByIndex(field.Index))
			d := manifest.UpstreamOf(&next, true)
			if field.Name == "Name" || strings.Contains(d.Validate().Error(), "belongs to grant") ||
				reflect.DeepEqual(manifest.UpstreamOf(old, true).Record(), d.Record()) {
				// Skip this field, because administrators cannot make such an edit through a resource document.
				continue
			}
			for rule, verdict := range upstreamVerdicts(s.Read(), old, &next) {
				if reacts[field.Name] == nil {
					reacts[field.Name] = map[string]bool{}
				}
				if verdict {
					reacts[field.Name][rule] = true
				}
			}
		}
	}
	var got strings.Builder
	for _, field := range slices.Sorted(maps.Keys(reacts)) {
		if len(reacts[field]) > 0 {
			fmt.Fprintf(&got, "%s: %s\n", field, strings.Join(slices.Sorted(maps.Keys(reacts[field])), " "))
		}
	}
	const path = "testdata/upstream-verdicts.txt"
	if want, err := os.ReadFile(path); err != nil || got.String() != strings.ReplaceAll(string(want), "\r", "") {
		t.Errorf("the verdicts differ from %s (err %v). They are:\n%s", path, err, &got)
	}
}
