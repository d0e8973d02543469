package manifest

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

func TestSecretsAreNotPrinted(t *testing.T) {
	u := upstream(func(u *Upstream) { static(u).Value = secret("canary") })
	asJSON, err := json.Marshal(u)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(asJSON), `"value":{"set":true}`) {
		t.Errorf("the document does not say that the value is set: %s", asJSON)
	}
	asYAML, err := yaml.MarshalWithOptions(u, yaml.UseJSONMarshaler())
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{string(asJSON), string(asYAML), fmt.Sprintf("%v %+v %#v %v", u, u, u, u.Spec.Credential)} {
		if strings.Contains(text, "canary") {
			t.Errorf("the output leaks the secret: %s", text)
		}
	}
}

func TestRevealEncodesSecretsSoThatTheNodeCanDecodeThem(t *testing.T) {
	u := upstream(func(u *Upstream) { static(u).Value = secret("can\"ary") })
	body, err := Reveal(u)
	if err != nil {
		t.Fatal(err)
	}
	r, err := Decode(body)
	if err != nil {
		t.Fatal(err)
	}
	got, ok := r.(*Upstream)
	if !ok || got.Spec.Credential.Header.Value.Value().ExposeString() != "can\"ary" {
		t.Errorf("the node would not read the secret from %s", body)
	}
}

func TestSecretValuesAreReadFromEnvironmentVariablesAndFiles(t *testing.T) {
	text := `{apiVersion: sallyport/v1, kind: Upstream, metadata: {name: u}, spec: {url: https://u, credential: {grant: static, header: ` +
		`{name: X, value: {valueFrom: {%s}}}}}}`
	from := Sources{
		Env: func(name string) (string, bool) {
			values := map[string]string{"SET": "from env\n", "EMPTY": ""}
			v, ok := values[name]
			return v, ok
		},
		ReadFile: func(path string) ([]byte, error) {
			switch path {
			case "key":
				return []byte("from file\r\n"), nil
			case "copied":
				return []byte("from a page\u200b"), nil
			case "large":
				return make([]byte, maxValueBytes+1), nil
			}
			return nil, errors.New("open " + path + ": no such file")
		},
	}
	tests := map[string]struct{ source, want, problem string }{
		"environment":  {source: "env: SET", want: "from env\n"},
		"file":         {source: "file: key", want: "from file"},
		"not set":      {source: "env: OTHER", problem: "f:1:134: spec.credential.header.value: the environment variable OTHER is not set"},
		"empty":        {source: "env: EMPTY", problem: "the variable or file in valueFrom is empty"},
		"missing file": {source: "file: other", problem: "open other: no such file"},
		"copied":       {source: "file: copied", problem: "an invisible character (U+200B)"},
		"large file":   {source: "file: large", problem: "larger than 64 KiB"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			documents, err := ParseYAML("f", fmt.Appendf(nil, text, test.source))
			if err != nil {
				t.Fatal(err)
			}
			if problems := Unresolved(documents[0].Resource); len(problems) != 1 {
				t.Errorf("unresolved before Resolve = %v, want one secret", problems)
			}
			err = documents[0].Locate(Resolve(documents[0].Resource, from))
			if test.problem != "" {
				if err == nil || !strings.Contains(err.Error(), test.problem) {
					t.Errorf("got %v, want %q", err, test.problem)
				}
				return
			}
			u, ok := documents[0].Resource.(*Upstream)
			if err != nil || !ok || u.Spec.Credential.Header.Value.Value().ExposeString() != test.want {
				t.Errorf("the resolved secret is not the wanted value (err %v)", err)
			}
			if problems := Unresolved(documents[0].Resource); len(problems) != 0 {
				t.Errorf("unresolved after Resolve = %v, want none", problems)
			}
		})
	}
}

func TestParseKindIgnoresCaseAndAcceptsPlurals(t *testing.T) {
	for text, want := range map[string]Kind{
		"agent": KindAgent, "Agents": KindAgent, "POLICY": KindPolicy, "policies": KindPolicy, "upstreams": KindUpstream,
		"cluster": KindCluster, "clusters": KindCluster, "identityProviders": KindIdentityProvider, "roles": KindRole, "redaction": KindRedaction,
		"server": KindUpstream, "Servers": KindUpstream,
	} {
		if got, err := ParseKind(text); err != nil || got != want {
			t.Errorf("ParseKind(%s) = %s, %v, want %s", text, got, err, want)
		}
	}
	if _, err := ParseKind(""); err == nil {
		t.Error("ParseKind accepted the empty string")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"apiVersion":"sallyport/v1","kind":"Team","metadata":{"name":"t"},"spec":{"owns":["t-*","upstream/u"],` +
		`"admins":["i#group:g"],"urls":["https://*.t"],"callers":["group/i#*"],"labels":["a=*"]}}`))
	f.Add([]byte(`{"apiVersion":"sallyport/v1","kind":"Agent","metadata":{"name":"A","labels":{"a":"b"}},"spec":{"roles":["r"]}}`))
	f.Add(
		[]byte(`{"apiVersion":"sallyport/v1","kind":"Policy","metadata":{"name":"p"},"spec":{"cedar":"permit (principal, action, resource);"}}`),
	)
	f.Add([]byte(`{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"u"},"spec":{"url":"https://u",` +
		`"onStale":{"serve":"1m"},"credential":{"grant":"static","header":{"name":"X","value":"v"}}}}`))
	f.Add([]byte(`{"apiVersion":"sallyport/v1","kind":"Upstream","spec":{"caCert":{"valueFrom":{"file":"x"}},` +
		`"credential":{"clientSecret":{"set":true},"privateKey":null}}}`))
	f.Add([]byte(`{"apiVersion":"sallyport/v1","kind":"Cluster","metadata":{"name":"default"},"spec":{"publicURL":"https://g",` +
		`"networks":["10.0.0.0/8"]}}`))
	f.Add([]byte(`{"apiVersion":"sallyport/v1","kind":"IdentityProvider","metadata":{"name":"i"},"spec":{"issuer":"https://i",` +
		`"clientID":"c","clientSecret":"s","claims":{"groups":"g"}}}`))
	f.Add([]byte(`{"apiVersion":"sallyport/v1","kind":"Upstream","spec":{"credential":{"grant":"authorization_code",` +
		`"reuse":{"grace":"30s"},"authorizeParams":{"prompt":"consent"}}}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := Decode(text)
		if err != nil {
			if problems := (Problems{}); !errors.As(err, &problems) || len(problems) == 0 {
				t.Fatalf("err = %v, want a non-empty Problems", err)
			}
			return
		}
		r.Validate()
		body, err := Reveal(r)
		if err != nil {
			t.Fatalf("an accepted document cannot be encoded: %v", err)
		}
		if _, err := Decode(body); err != nil {
			t.Fatalf("an accepted document is refused after encoding: %v\n%s", err, body)
		}
	})
}
