package admin

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (b *bench) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	b.handler.ServeHTTP(w, r)
	return w.Result(), nil
}

func (b *bench) ownerClient() *client.Client {
	return client.New("https://gateway.example", crypto.SecretString(b.tokens[wire.RoleOwner]), b)
}

func (b *bench) openDraft(k manifest.Kind, name string) *client.Draft {
	b.t.Helper()
	d, err := b.ownerClient().OpenDraft(b.t.Context(), k, name)
	if err != nil {
		b.t.Fatal(err)
	}
	return d
}

// write sets one field in d, the client's local copy of a resource, and saves the resource through the API, as `sallyport set` does.
func (b *bench) write(d *client.Draft, a manifest.Assignment) error {
	c, ctx := b.ownerClient(), b.t.Context()
	if err := c.Assign(ctx, d, a); err != nil {
		return err
	}
	if err := manifest.Resolve(d.Resource, manifest.Sources{Env: func(string) (string, bool) { return anySecret, true }}); err != nil {
		return err
	}
	if err := c.CheckDraft(ctx, d); err != nil {
		return err
	}
	_, err := c.PutDraft(ctx, d, false)
	return err
}

// set parses text as an argument of `sallyport set` and applies it to the resource in d. The error must contain the string want,
// or be nil if want is empty.
func (b *bench) set(d *client.Draft, text, want string) {
	b.t.Helper()
	a, err := manifest.ParseAssignment(d.Resource.Head().Kind, text)
	if err == nil {
		err = b.write(d, a)
	}
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
		b.t.Errorf("%s fails with %v, want %q", text, err, want)
	}
}

// anySecret is a value that passes validation as an API key, a SCIM token and a webhook URL.
const anySecret = "https://hooks.example/0123456789abcdef"

// withSecrets fills in a dummy secret wherever a resource document has a placeholder for one, such as {"set":true} or [hidden].
func withSecrets(document string) string {
	return strings.NewReplacer(keepStored, `"`+anySecret+`"`, raftfsm.Hidden, anySecret).Replace(document)
}

// fullSpecs returns example specs for every kind of resource. They set many fields and secrets, so that a test
// notices if an edit drops one.
func fullSpecs() map[manifest.Kind][]string {
	const server = `{"url":"https://u.example/mcp?key=[hidden]","pin":true,"limits":{"perMinute":9,"perDay":99},"timeout":"5s",
		"listing":{"summary":"<R&D>","title":"T"},"toolLimits":{"a.b":{"atOnce":1}},"plainHeaders":{"X-P":"1"},"credential":`
	return map[manifest.Kind][]string{
		manifest.KindCluster: {`{"publicURL":"https://gateway.example","approvalWebhook":{"set":true},"methods":{"u":["a/b"]},
			"onStale":{"serve":"1m"},"protectedUsers":true}`},
		manifest.KindIdentityProvider: {`{"issuer":"https://login.example","clientID":"c","clientSecret":{"set":true},"scopes":["email"],
			"provisioning":{"token":{"set":true},"grace":"1h"},"admins":{"owner":["user:o"]},"userLimits":{"perMinute":9}}`},
		manifest.KindTeam: {`{"owns":["t-*"],"urls":["https://t.example"],"labels":["l=*"]}`},
		manifest.KindUpstream: {
			server + `{"grant":"static","header":{"name":"X-A","value":{"set":true}},"headers":[{"name":"X-B","value":{"set":true}}],
				"query":[{"name":"q","value":{"set":true}}]}}`,
			server + `{"grant":"authorization_code","issuer":"https://as.example","clientID":"c","clientSecret":{"set":true},
				"headers":[{"name":"X-B","value":{"set":true}}],"assertion":{}}}`,
		},
		manifest.KindAgent:     {`{"roles":["r"],"clients":["c"],"limits":{"perMinute":9},"toolErrors":"result"}`},
		manifest.KindRole:      {`{"agents":["a"],"groups":["p#a, b"],"protected":true,"approvalWebhook":{"set":true}}`},
		manifest.KindPolicy:    {`{"allow":[{"agents":["a"],"tools":["u/t"],"arguments":{"n":{"max":1.50}}}],"shadow":true}`},
		manifest.KindRedaction: {`{"upstreams":["u"],"classes":["card"],"patterns":[{"name":"n","expression":"a+"}],"action":"hash"}`},
		manifest.KindCheck:     {`{"url":"https://scanner.example","upstreams":["u"],"shadow":true,"timeout":"2s"}`},
		manifest.KindToolset:   {`{"include":[{"upstream":"u"}],"items":[{"tool":"u/t","name":"n"}]}`},
	}
}

func candidatesFor(f manifest.Field) []string {
	if len(f.Choices) > 0 {
		return slices.Clone(f.Choices)
	}
	return map[manifest.FieldType][]string{
		manifest.TypeInteger: {"3", "5"},
		manifest.TypeBoolean: {"true", "false"},
		manifest.TypeSecret:  {"{valueFrom: {env: SECRET}}"},
		manifest.TypeText:    {"email", "p#x", "user:x", "u/x", "3s", "10m", "refuse", "strict", "$.x", "https://x.example", "10.0.0.0/8"},
		manifest.TypeObject: {
			"{agents: [x], tools: [u/x]}", "{name: x, expression: x}", "{upstream: x}", "{tool: u/x}",
			"{name: X-X, value: {valueFrom: {env: SECRET}}}",
		},
	}[f.Type]
}

// valuesBeside returns all values of the resource r outside the field f, keyed by JSON pointer.
func valuesBeside(r manifest.Resource, f manifest.Field) map[jsontext.Pointer]string {
	own := jsontext.Pointer(strings.ToLower("/" + strings.ReplaceAll(f.Path, ".", "/")))
	text, _ := json.Marshal(manifest.Declared(r))
	values := map[jsontext.Pointer]string{}
	for in := jsontext.NewDecoder(bytes.NewReader(text)); ; {
		token, err := in.ReadToken()
		if err != nil {
			// Drop empty fields, for which the loop has collected a name but no value. They occur because required fields are always marshaled.
			maps.DeleteFunc(values, func(at jsontext.Pointer, text string) bool { return strings.EqualFold(text, at.LastToken()) })
			return values
		}
		at := jsontext.Pointer(strings.ToLower(strings.TrimPrefix(string(in.StackPointer()), "/spec")))
		followsField := own == "/credential/clientsecret" && at == "/credential/clientauth" // a client without a secret is a public one
		if !own.Contains(at) && !at.Contains(own) && !followsField {
			values[at] += token.String()
		}
	}
}

// The test sets every field of every kind of resource, in random order. Whether the node accepts or refuses an edit, all other fields and
// all secrets must keep their values, both in the client's copy and in the stored resource.
func TestSettingAFieldChangesNoOtherFieldOrSecret_Long(t *testing.T) {
	for _, k := range manifest.Kinds() {
		if len(fullSpecs()[k]) == 0 {
			t.Errorf("fullSpecs has no %s", k)
		}
		for seed, spec := range fullSpecs()[k] {
			newBench(t).setEveryField(k, spec, seed)
		}
	}
}

func TestSettingAFieldOfAProviderKeepsItsSecrets(t *testing.T) {
	newBench(t).setEveryField(manifest.KindIdentityProvider, fullSpecs()[manifest.KindIdentityProvider][0], 1)
}

func (b *bench) setEveryField(k manifest.Kind, spec string, seed int) {
	const name = raftfsm.SettingsName
	path := "/v1/" + k.Plural() + "/" + name
	b.wants(b.do(wire.RoleOwner, http.MethodPut, path, document(path, withSecrets(spec))), http.StatusCreated, "")
	before, changed := b.openDraft(k, name), 0
	for i, f := range rapid.Permutation(k.Fields()).Example(seed) {
		for _, a := range assignmentsTo(f).Example(seed*1000 + i) {
			draft := *before
			err := b.write(&draft, a)
			after := before
			if err == nil {
				after = b.openDraft(k, name)
			}
			for _, r := range []manifest.Resource{draft.Resource, after.Stored} {
				if got, want := valuesBeside(r, f), valuesBeside(before.Stored, f); !maps.Equal(got, want) {
					b.t.Fatalf("seed %d: %s of a %s leaves the other fields as\n%v, want\n%v", seed, a, k, got, want)
				}
			}
			if after.ETag != before.ETag {
				text, _ := json.Marshal(after.Resource)
				b.wants(b.do(wire.RoleOwner, http.MethodPut, path+"?dryRun=true", withSecrets(string(text))), http.StatusOK, `"unchanged"`)
				before = after
				changed++
				break
			}
		}
	}
	b.t.Logf("seed %d: the node has accepted edits of %d of the %d fields of a %s", seed, changed, len(k.Fields()), k)
	if changed < len(k.Fields())/4 {
		b.t.Errorf("seed %d: the node has accepted too few edits of a %s, want a quarter of the fields", seed, k)
	}
}

// assignmentsTo generates candidate assignments for the field f. The test tries them in turn until one changes the field.
func assignmentsTo(f manifest.Field) *rapid.Generator[[]manifest.Assignment] {
	var all []manifest.Assignment
	for _, value := range candidatesFor(f) {
		all = append(all, manifest.Assignment{Field: f, Operator: manifest.Replace, Values: []string{value}})
		if f.IsList {
			all = append(all, manifest.Assignment{Field: f, Operator: manifest.Add, Values: []string{value}})
		}
	}
	return rapid.Permutation(append(all, manifest.Assignment{Field: f, Operator: manifest.Replace}))
}

func TestSavingAnEditedResourceDoesNotOverwriteAConcurrentEdit(t *testing.T) {
	b := newBench(t)
	b.set(client.NewDraft(manifest.KindAgent, "a"), "roles=first", "")
	b.set(client.NewDraft(manifest.KindAgent, "a"), "roles=second", "changed meanwhile")
	mine, theirs := b.openDraft(manifest.KindAgent, "a"), b.openDraft(manifest.KindAgent, "a")
	b.set(theirs, "roles+=theirs", "")
	b.set(mine, "limits.atOnce=1", "changed meanwhile")
	b.wants(b.do(wire.RoleViewer, http.MethodGet, "/v1/agents/a", ""), http.StatusOK, `"spec":{"roles":["first","theirs"]}`)
}

func TestClientRefusesToEditAResourceWithFieldsThatItDoesNotKnow(t *testing.T) {
	b := newBench(t)
	b.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte(document(r.URL.Path, `{"newer":true}`)))
	})
	if _, err := b.ownerClient().OpenDraft(t.Context(), manifest.KindAgent, "a"); err == nil || !strings.Contains(err.Error(), "spec.newer") {
		t.Errorf("OpenDraft fails with %v, want the name of the field that a write would drop", err)
	}
}

func TestAddingAnAdministratorByEmailRequiresAnAddressVerifiedByTheProvider(t *testing.T) {
	b := newBench(t)
	for _, name := range []string{"corp", "other"} {
		b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: name, Issuer: "https://" + name, ClientID: "c"}})
	}
	for _, u := range []raftfsm.User{
		{IdP: "corp", Subject: "1", Email: "ann@corp.example", EmailVerified: true},
		{IdP: "other", Subject: "2", Email: "ann@corp.example", EmailVerified: true},
		{IdP: "other", Subject: "3", Email: "eve@corp.example", EmailVerified: true},
		{IdP: "corp", Subject: "4", Email: "bob@corp.example"},
	} {
		u.ID = u.IdP + "#" + u.Subject
		b.apply(&raftfsm.PutUser{User: u})
	}
	for _, c := range [][2]string{
		{"+=ann@corp.example,corp#4,user:5", ""},
		{"+=eve@corp.example", "no known user"},
		{"+=other#3", "no known user"},
		{"+=nobody@corp.example", "no known user"},
		{"+=bob@corp.example", "has not verified"},
		{"-=ann@corp.example", ""},
	} {
		b.set(b.openDraft(manifest.KindIdentityProvider, "corp"), "admins.operator"+c[0], c[1])
	}
	b.wants(b.do(wire.RoleViewer, http.MethodGet, "/v1/identityproviders/corp", ""), http.StatusOK, `"operator":["user:4","user:5"]`)
}
