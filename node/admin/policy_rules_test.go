package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// writeStrictly applies one resource in strict mode, in which warnings count as errors. It returns the response whatever its status.
func (b *bench) writeStrictly(kind, name, spec string) answer {
	const request = `{"strict":true,"documents":[{"apiVersion":"sallyport/v1","kind":%q,"metadata":{"name":%q},"spec":%s}]}`
	return b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, fmt.Sprintf(request, kind, name, spec))
}

func TestRuleForAllUsersOfAProviderIsRefusedIfAnyoneCanRegisterThere(t *testing.T) {
	const (
		private = `{"clientID":"c","issuer":"https://login.example","claims":{"attributes":["hd"]}}`
		google  = `{"clientID":"c","issuer":"https://accounts.google.com"`
		entra   = `{"clientID":"c","issuer":"https://login.microsoftonline.com/`
	)
	for _, c := range []struct{ provider, domain, refusal string }{
		{private, "", ""},
		{entra + `0a21f0f2-0000-4000-8000-000000000001/v2.0"}`, "", ""},
		{entra + `9188040d-6c67-4c5b-b112-36a304b66dad/v2.0"}`, "", "anybody can register"},
		{`{"clientID":"c","issuer":"https://GitLab.com:443/","claims":{"attributes":["hd"]}}`, "corp.example", "anybody can register"},
		{google + `}`, "", "Workspace domain"},
		{google + `}`, "corp.example", "needs the attribute hd"},
		{google + `,"claims":{"attributes":["hd"]}}`, "corp.example", ""},
		{`{"issuer":"https://ci.example","audiences":["a"],"claims":{"agent":"sub"}}`, "", "do not sign in"},
	} {
		b := newBench(t)
		b.put("/v1/upstreams/u", plainUpstream)
		b.put("/v1/identityproviders/corp", c.provider)
		b.put("/v1/policies/nobody", `{"deny":[{"everyoneAt":["corp"],"tools":["u/drop"]}]}`)
		rule := fmt.Sprintf(`{"allow":[{"everyoneAt":["corp"],"hostedDomain":%q,"tools":["u/*"]}]}`, c.domain)
		if c.refusal == "" {
			b.wants(b.writeStrictly("Policy", "all", rule), http.StatusOK, "includes")
			continue
		}
		b.wants(b.writeStrictly("Policy", "all", rule), http.StatusUnprocessableEntity, c.refusal)
		b.put("/v1/identityproviders/corp", private)
		b.put("/v1/policies/all", rule)
		b.wants(b.writeStrictly("IdentityProvider", "corp", c.provider), http.StatusUnprocessableEntity, "policy all")
	}
}

func TestPolicyRulesAreValidatedOnWrite(t *testing.T) {
	b := newBench(t)
	b.put("/v1/upstreams/u", plainUpstream)
	b.put("/v1/agents/A", `{}`)
	b.put("/v1/identityproviders/corp", `{"clientID":"c","issuer":"https://login.example"}`)
	b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#1", IdP: "corp", Subject: "1", Email: "ann@corp.example", EmailVerified: true}})
	const rule = `[{"agents":["A"],"tools":["u/*"]}]`
	for _, c := range []struct {
		spec   string
		status int
		says   string
	}{
		{`{"allow":` + rule + `,"deny":` + rule + `}`, http.StatusUnprocessableEntity, "a policy of its own"},
		{`{"deny":[{"agents":["A"],"tools":["u/*"],"arguments":{"n":{"max":1}}}]}`, http.StatusUnprocessableEntity, "write unless instead"},
		{`{"deny":[{"users":["corp#ann@corp.example"],"tools":["u/*"]}]}`, http.StatusUnprocessableEntity, "write corp#1"},
		{`{"deny":[{"everyoneAt":["typo"],"tools":["u/*"]}]}`, http.StatusUnprocessableEntity, "no identity provider typo"},
		{`{"deny":[{"agents":["A"],"tools":["u__drop"]}]}`, http.StatusOK, "has not listed its tools"},
		{`{"allow":[{"users":["corp#*"],"tools":["u/*"]}]}`, http.StatusOK, "corp#* matches nobody"},
	} {
		b.wants(b.writeStrictly("Policy", "p", c.spec), c.status, c.says)
	}
	b.wants(b.do(wire.RoleViewer, http.MethodGet, wire.PathWarnings, ""), http.StatusOK, "everyoneAt: [corp]")
}

func TestWritingBackOnlyAPolicysCedarTextKeepsItsDenyRules(t *testing.T) {
	b := newBench(t)
	b.put("/v1/policies/p", `{"deny":[{"agents":["A"],"tools":["u__drop"]}]}`)
	var read manifest.Policy
	if err := json.Unmarshal([]byte(b.do(wire.RoleViewer, http.MethodGet, "/v1/policies/p", "").body), &read); err != nil {
		t.Fatal(err)
	}
	b.put("/v1/policies/p", fmt.Sprintf(`{"cedar":%q}`, read.Spec.Cedar))
	b.wants(b.do(wire.RoleViewer, http.MethodGet, "/v1/policies/p", ""), http.StatusOK, `"deny":[{"agents":["A"],"tools":["u/drop"]}]`)
}

// The new kinds of policy rules must wait until all nodes are upgraded. A node of version 0.5.0 would deny every call if a stored policy
// used a Cedar entity type that it does not know.
func TestNewRuleKindsAreRefusedUntilTheUpgradeFinishes(t *testing.T) {
	b := newBenchAt(t, raftfsm.Level12)
	for _, spec := range []string{
		`{"deny":[{"agents":["A"],"tools":["u/*"]}]}`,
		`{"allow":[{"everyoneAt":["corp"],"tools":["u/*"]}]}`,
		`{"cedar":"permit (principal in Provider::\"corp\", action, resource);"}`,
		`{"cedar":"permit (principal, action, resource) unless { principal is Provider };"}`,
	} {
		b.wants(b.writeStrictly("Policy", "p", spec), http.StatusConflict, "upgrade")
	}
}
