package process

import (
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

func TestGetAndDescribeCommandsShowAGroupCreatedThroughSCIM(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.start()
	web := n.newTransport()
	create := func(method, path, token, body string) (id string) {
		t.Helper()
		r, err := http.NewRequestWithContext(timeoutContext(t), method, n.readFile("node.addr")+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}}
		response, err := web.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		var answer struct{ ID, Detail string }
		if err := json.NewDecoder(response.Body).Decode(&answer); err != nil || response.StatusCode != http.StatusCreated {
			t.Fatalf("%s %s: got %s %s (err %v), want 201", method, path, response.Status, answer.Detail, err)
		}
		return answer.ID
	}
	token := strings.Repeat("made-up-", 4)
	create("PUT", "/v1/identityproviders/corp", n.readFile("admin.token"), `{"apiVersion":"sallyport/v1","kind":"IdentityProvider",
		"metadata":{"name":"corp"},"spec":{"issuer":"https://`+freeAddr(t)+`","clientID":"gateway","provisioning":{"token":"`+token+`"}}}`)
	ada := create("POST", "/idp/corp/scim/v2/Users", token, `{"userName":"ada","externalId":"00u7","displayName":"Ada Lee","active":true}`)
	create("POST", "/idp/corp/scim/v2/Groups", token, `{"displayName":"R&D/ops","externalId":"00g1","members":[{"value":"`+ada+`"}]}`)
	n.put(policy("ops", `permit (principal in Group::"corp#00g1", action, resource);`))
	for command, want := range map[string]string{
		"get groups":                  `corp#00g1 +R&D/ops +scim +1 +policy/ops`,
		"get group R&D/ops -o name":   `^group/corp#00g1\n$`,
		"describe group corp#R&D/ops": `(?s)policy/ops names the group in a permit.*corp#00u7 +Ada Lee`,
	} {
		if got := n.mustRun(strings.Fields(command)...); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s printed %q, want a match of %s", command, got, want)
		}
	}
}
