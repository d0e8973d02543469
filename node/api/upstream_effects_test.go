package api

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// upstreamVerdicts names the rules that react to a change from old to next. The view has old.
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

// changeValue gives v another value.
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

// TestRulesThatReactToEachUpstreamField changes each field under every grant that has it. A difference from the recorded verdicts changes
// who may do what, and belongs in the changelog. The verdict "binding" is the state machine's, and must never change for a released field.
func TestRulesThatReactToEachUpstreamField(t *testing.T) {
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
				continue // no document makes this change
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

func TestOnlyOwnersRetargetSignInsAndCloudRoles(t *testing.T) {
	const (
		path     = "/v1/upstreams/u"
		exchange = `"url":"https://a.example/hr","credential":{"grant":"token_exchange","tokenURL":"https://login.example/token"`
		hr       = exchange + `,"resource":"api://hr","scopes":["api://hr/.default"]`
		aws      = `"url":"https://a.example/hr","credential":{"grant":"aws_sigv4",` +
			`"aws":{"region":"eu-west-1","service":"lambda","role":"arn:aws:iam::123456789012:role/mcp"}`
		google = `"url":"https://a.example/hr","credential":{"grant":"google_id_token","google":{"serviceAccount":"a@p.example",` +
			`"provider":"projects/1/locations/global/workloadIdentityPools/p/providers/p"}`
		header = `,"headers":[{"name":"X-Tenant","value":"hr"}]`
	)
	b := newBench(t)
	for _, c := range []struct {
		before, after string
		status        int
	}{
		{hr, strings.Replace(hr, `"api://hr"`, `"api://payroll"`, 1), 403},
		{hr, strings.Replace(hr, "hr/.default", "payroll/.default", 1), 403},
		{hr, strings.Replace(hr, "example/hr", "example/v2", 1), 200},
		{exchange, strings.Replace(exchange, "example/hr", "example/payroll", 1), 403}, // the URL is the resource
		{exchange, exchange + `,"omitResource":true`, 403},
		{exchange, exchange + `,"presentedToken":true`, 403},
		{hr + header, hr + strings.Replace(header, "hr", "payroll", 1), 403},
		{hr + header, `"timeout":"5s",` + hr + header, 200},
		{aws, aws + header, 403},
		{aws + header, aws, 403},
		{aws + header, aws + strings.Replace(header, "hr", "payroll", 1), 403},
		{aws + header, `"timeout":"5s",` + aws + header, 200},
		{google, google + `,"tokenHeader":{"name":"X-Serverless-Authorization"}`, 403},
	} {
		put := func(role wire.Role, spec string) answer {
			return b.do(role, "PUT", path, document(path, "{"+spec+"}}"))
		}
		b.do(wire.RoleOwner, "DELETE", path, "")
		b.wants(put(wire.RoleOwner, c.before), 201, "")
		if got := put(wire.RoleOperator, c.after); got.StatusCode != c.status {
			t.Errorf("an operator changes %s to %s: got %d %s, want %d", c.before, c.after, got.StatusCode, got.body, c.status)
		}
		b.wants(put(wire.RoleOwner, c.after), 200, "")
	}
}
