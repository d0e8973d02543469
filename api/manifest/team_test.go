package manifest

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func financeTeam() *raftfsm.Team {
	return &raftfsm.Team{
		Name: "finance", Owns: []raftfsm.NamePattern{"finance-*"}, URLs: []string{"https://*.finance.example"},
		Callers: []raftfsm.NamePattern{"group/corp#*"}, UsableLabels: []string{"team=finance"},
	}
}

// fillForeign sets v to a value that is outside everything that the test's team is allowed to use, such as the string "foreign".
func fillForeign(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("foreign")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int64:
		v.SetInt(1)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillForeign(v.Index(0))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("foreign"), reflect.Zero(v.Type().Elem()))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillForeign(v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			fillForeign(field)
		}
	default:
		v.SetUint(1)
	}
}

// checkOpenFields checks that a team may choose arbitrary values only for the listed fields. The parameter open lists their names,
// separated by spaces. The fields belong to *part, which is either the resource *record or a struct inside it.
func checkOpenFields[R, P any](t *testing.T, record *R, part *P, open string) {
	t.Helper()
	if p := Fits(financeTeam(), record); p != nil {
		t.Fatalf("the smallest %T does not fit: %v", part, p)
	}
	smallest := *part
	for field, value := range reflect.ValueOf(part).Elem().Fields() {
		fillForeign(value)
		if p, want := Fits(financeTeam(), record), slices.Contains(strings.Fields(open), field.Name); (p == nil) != want {
			t.Errorf("%T with a foreign %s: got %v, want fits = %v", part, field.Name, p, want)
		}
		*part = smallest
	}
}

// Letting teams set a field is a security decision, so each such field must also be listed in this test.
func TestTeamsMaySetOnlyAllowlistedResourceFields(t *testing.T) {
	const name, common = "finance-a", "Meta Description "
	upstream := &raftfsm.Upstream{Name: name, Grant: raftfsm.GrantNone}
	checkOpenFields(t, upstream, upstream, common+`Insecure UserData AllowService ActAsUser Limits ToolLimits Pin TimeoutMillis
		CACert ClientCert Header Headers FixedHeaders PlainHeaders Query Parameters PathKeys EachUser SharedAccount TokenHeader TokenScheme
		NoCompression ClientID ClientAuth ClientSecret KeyID PrivateKeyAlg Certificate AssertionAudience Scopes Audience Reuse AllowSilentPKCE
		Registration SecretGeneration BindingIndex LastError RelabelledFrom Listing OmitResource Regions StaleMillis NoIdleProbes
		Recording RecordingIndex KeepAliveMillis NoSessionState`)
	agent := &raftfsm.Agent{Name: name}
	checkOpenFields(t, agent, agent, common+"Limits Owner RefusalsAsResults SearchTools PinnedTools RevokedIndex RevokedTime AdmitIndex")
	role := &raftfsm.Role{Name: name}
	checkOpenFields(t, role, role, common)
	approval := &raftfsm.PolicyApproval{By: "user"}
	policy := &raftfsm.Policy{Name: name, Rules: []raftfsm.PolicyRule{{Approval: approval}}}
	checkOpenFields(t, policy, policy, common+"Cedar Shadow")
	checkOpenFields(t, policy, &policy.Rules[0], "Arguments Until HostedDomain Claims")
	checkOpenFields(t, policy, approval, "Unless")
	redaction := &raftfsm.Redaction{Name: name, Upstreams: []string{name}}
	checkOpenFields(t, redaction, redaction, common+"Agents Groups Tools Arguments Fields Classes Patterns Action HashKey")
	toolset := &raftfsm.Toolset{Name: name}
	checkOpenFields(t, toolset, toolset, common+"Include Items")
}

func TestTeamURLAllowlistComparesParsedURLs(t *testing.T) {
	patterns := []string{"https://*.finance.example", "https://mcp.billing.example/mcp", "http://127.0.0.1:9100"}
	for address, want := range map[string]bool{
		"https://a.finance.example/mcp":           true,
		"https://A.b.Finance.example:443/x":       true,
		"https://mcp.billing.example/mcp":         true,
		"http://127.0.0.1:9100/mcp":               true,
		"https://finance.example/mcp":             false,
		"https://afinance.example/mcp":            false,
		"http://a.finance.example/mcp":            false,
		"https://a.finance.example:8443/mcp":      false,
		"https://a.finance.example.hr.example":    false,
		"https://a.finance.example@hr.example":    false,
		"https://hr.example/.finance.example":     false,
		"https://hr.example#.finance.example":     false,
		"https://[::1%25.finance.example]/mcp":    false,
		"https://mcp.billing.example/mcp2":        false,
		"https://mcp.billing.example/mcp/../else": false,
		"http://127.0.0.1:91000/mcp":              false,
	} {
		if got := CoversURL(patterns, address); got != want {
			t.Errorf("CoversURL(%s) = %v, want %v", address, got, want)
		}
	}
}

func TestTeamValidationErrorNamesTheInvalidField(t *testing.T) {
	owns := []string{"a-*"}
	for want, spec := range map[string]TeamSpec{
		"spec.owns: is empty":                    {},
		"spec.owns.0: \"*\" is neither":          {Owns: []string{"*"}},
		"spec.owns.0: \"a*b\" is neither":        {Owns: []string{"a*b"}},
		"spec.owns.0: \"check/a\" has no kind":   {Owns: []string{"check/a"}},
		"spec.owns.0: \"Inter*\" includes":       {Owns: []string{"Inter*"}},
		"spec.admins.0: \"group:a\" is not":      {Owns: owns, Admins: []string{"group:a"}},
		"spec.callers.0: \"support-*\" is not":   {Owns: owns, Callers: []string{"support-*"}},
		"spec.urls.0: \"https://a*.b\" may have": {Owns: owns, URLs: []string{"https://a*.b"}},
		"spec.issuers.0: \"login.b\" is not":     {Owns: owns, Issuers: []string{"login.b"}},
		"spec.labels.0: \"team\" is not":         {Owns: owns, Labels: []string{"team"}},
	} {
		team := &Team{Envelope: envelope(KindTeam, "a", "", nil, raftfsm.Meta{}), Spec: spec}
		if got := team.Validate().Error(); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
