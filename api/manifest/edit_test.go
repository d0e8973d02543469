package manifest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// editSpec applies arguments of `sallyport set` to a spec, and returns the new spec.
func editSpec(k Kind, spec string, arguments ...string) (string, error) {
	r, err := Decode(fmt.Appendf(nil, `{"apiVersion":"sallyport/v1","kind":%q,"metadata":{"name":"a"},"spec":%s}`, k, spec))
	if err != nil {
		return "", err
	}
	var assignments []Assignment
	for _, text := range arguments {
		a := Assignment{Operator: Replace}
		if path, ok := strings.CutPrefix(text, "--unset="); ok {
			a.Field, err = k.Field(path)
		} else {
			a, err = ParseAssignment(k, text)
		}
		if err != nil {
			return "", err
		}
		assignments = append(assignments, a)
	}
	edited, err := Edit(r, assignments...)
	if err != nil {
		return "", err
	}
	text, err := json.Marshal(edited.Resource)
	return string(mcp.ObjectOrEmpty(text).Get("spec")), err
}

func TestEditsChangeTheNamedFields(t *testing.T) {
	const rules = `{"allow":[{"agents":["a"]},{"agents":["b"]}]}`
	for _, c := range []struct {
		kind                  Kind
		spec, arguments, want string
	}{
		{KindAgent, `{"roles":["a","b"]}`, "roles+=b, c;spec.roles-=a", `{"roles":["b","c"]}`},
		{KindAgent, `{"limits":{"atOnce":2}}`, "limits.perMinute=60", `{"limits":{"perMinute":60,"atOnce":2}}`},
		{KindRole, `{"groups":["p#R&D"]}`, `groups-=p#R&D;groups+=["p#cn=a,dc=b"]`, `{"groups":["p#cn=a,dc=b"]}`},
		{KindRole, `{"approvalWebhook":{"set":true}}`, "approvalWebhook.valueFrom.env=A", `{"approvalWebhook":{"valueFrom":{"env":"A"}}}`},
		{KindRole, `{"approvalWebhook":{"set":true}}`, "--unset=approvalWebhook.valueFrom", `{"approvalWebhook":{"set":true}}`},
		{KindCluster, `{"onStale":"refuse"}`, "onStale={serve: 1h}", `{"onStale":{"serve":"1h0m0s"}}`},
		{KindIdentityProvider, `{}`, `jwks={"keys":[]};clientID=007`, `{"issuer":"","clientID":"007","jwks":"{\"keys\":[]}"}`},
		{KindUpstream, `{}`, "toolLimits.mail.send.atOnce=1", `{"url":"","toolLimits":{"mail.send":{"atOnce":1}}}`},
		{KindUpstream, `{"listing":{"summary":"a"}}`, "--unset=listing.summary;--unset=credential.assertion.claims", `{"url":""}`},
		{
			KindUpstream, `{"credential":{"assertion":{"claims":["email"]}}}`, "--unset=credential.assertion.claims",
			`{"url":"","credential":{"assertion":{}}}`,
		},
		{
			KindUpstream, `{"credential":{"headers":[{"name":"X-A"},{"name":"X-B"}]}}`, "--unset=credential.headers.x-a",
			`{"url":"","credential":{"headers":[{"name":"X-B"}]}}`,
		},
		{KindPolicy, rules, "allow.1.agents+=c;allow-={agents: [a]}", `{"allow":[{"agents":["b","c"]}]}`},
		{KindPolicy, `{}`, "allow+={arguments: {n: {max: 1.00}}};shadow=true", `{"allow":[{"arguments":{"n":{"max":1.00}}}],"shadow":true}`},
	} {
		if got, err := editSpec(c.kind, c.spec, strings.Split(c.arguments, ";")...); got != c.want {
			t.Errorf("%s turns %s into %s (err %v), want %s", c.arguments, c.spec, got, err, c.want)
		}
	}
}

func TestInvalidEditsGetExplanatoryErrors(t *testing.T) {
	for arguments, want := range map[string]string{
		"limit.perminute=1":  "you may mean limits.perMinute",
		"perMinute=1":        "you may mean limits.perMinute or toolLimits.NAME.perMinute",
		"description=a":      "you may mean metadata.description",
		"colour=red":         "`sallyport set server` lists the fields",
		"metadata.name=b":    "has no field",
		"metadata={name: b}": "has no field",
		"canary":             "write FIELD=VALUE",
		"timeout=":           "--unset timeout",
		"timeout+=1s":        "is not a list",
		"limits=60":          "such as limits.atOnce",
		"limits.atOnce=many": "spec.limits.atOnce: must be",
		"limits.perDay=0":    "is 0",
		"regions-=us":        `the list is ["eu"]`,
		"regions=[eu":        "needs a list",

		"credential.clientSecret=canary":                        "is a secret",
		"credential.headers+={name: A, value: canary}":          "is a secret",
		"credential.query.0.name=a":                             "has no item",
		"--unset=credential.query.0;--unset=credential.query.1": "make that change alone",
	} {
		_, err := editSpec(KindUpstream, `{"regions":["eu"]}`, strings.Split(arguments, ";")...)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s fails with %v, want %q and no secret", arguments, err, want)
		}
	}
}

func FuzzAssignmentChangesOneField(f *testing.F) {
	for _, text := range []string{"pin=true", `regions+=["a,b", 1]`, "toolLimits.a.b.atOnce=1", "credential={grant: none}", "--unset=limits"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		const secret = `"clientKey":{"set":true}`
		got, err := editSpec(KindUpstream, "{"+secret+"}", text)
		if err == nil && !strings.Contains(text, "clientKey") && !strings.Contains(got, secret) {
			t.Errorf("%q leaves %s, want the secret to stay", text, got)
		}
	})
}
