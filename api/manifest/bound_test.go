package manifest

import (
	"strings"
	"testing"
)

func policyWithBounds(bounds string) []byte {
	return []byte("apiVersion: sallyport/v1\nkind: Policy\nmetadata: {name: p}\nspec:\n  allow:\n  - agents: [a]\n    tools: [crm__pay]\n" +
		"    arguments:\n      n:\n        " + strings.ReplaceAll(bounds, ", ", "\n        ") + "\n")
}

func TestNumericBoundsKeepTheirDecimalPlaces(t *testing.T) {
	for bounds, want := range map[string]string{
		"max: 99.50":                     `{"max":99.50}`,
		`max: "99.50"`:                   `{"max":99.50}`,
		"max: 100.00":                    `{"max":100.00}`,
		"max: 12345678901234.5678":       `{"max":12345678901234.5678}`,
		"min: -.5, max: 1_000":           `{"min":-0.5,"max":1000}`,
		"max: 1.0e3":                     `{"max":1000}`,
		"max: 9223372036854775807":       `{"max":9223372036854775807}`,
		"min: 0, max:":                   `{"min":0,"max":null}`,
		"max: 1":                         `"tools":["crm/pay"]`,
		"max:":                           "has no constraint",
		"max: ten":                       "n.max: must be a number, such as",
		"max: [1]":                       "n.max: must be a number, such as",
		"max: 010":                       "n.max: must be a number, such as",
		"max: 0.00001":                   "n.max: has more than 4 decimal places",
		"min: 0.5, max: 100000000000000": "more than 14 digits",
	} {
		documents, err := ParseYAML("f", policyWithBounds(bounds))
		var got []byte
		if err != nil {
			got = []byte(err.Error())
		} else {
			// Convert the policy to a request body, then to a stored record and back, to check that no conversion changes its numbers.
			sent, _ := Reveal(documents[0].Resource)
			received, err := Decode(sent)
			if err != nil {
				t.Fatalf("%s: the node cannot decode %s: %v", bounds, sent, err)
			}
			stored := received.(*Policy).Record()
			got, _ = Reveal(PolicyOf(&stored))
		}
		if !strings.Contains(string(got), want) {
			t.Errorf("%s: got %s, want %s", bounds, got, want)
		}
	}
}

func FuzzBound(f *testing.F) {
	for _, text := range []string{"1", "99.50", "-.5", "1e3", "0x10", ".", "1e99", "-0.0"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var first, second Bound
		if first.UnmarshalText([]byte(text)) != nil || len(first.text) > 64 {
			return
		}
		if err := second.UnmarshalJSON([]byte(first.text)); err != nil || first != second {
			t.Errorf("%q became %+v, and then %+v (error %v)", text, first, second, err)
		}
	})
}

func TestNullLimitsAndUnexpandedVariablesGetWarnings(t *testing.T) {
	documents, err := ParseYAML("f", []byte(`{apiVersion: sallyport/v1, kind: Upstream, metadata: {name: u}, spec: {
  url: "https://u.example/mcp", limits: {perMinute: null, atOnce: 1},
  credential: {grant: static, header: {name: Authorization, value: "Bearer ${CRM_KEY}"}}}}`))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := documents[0].EmptyBounds().Error(), "spec.limits.perMinute: "+EmptyBound; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	got := strings.Join(documents[0].Resource.(*Upstream).Warnings(), "\n")
	if want := "spec.credential.header.value: " + UnexpandedVariable; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLimitsOfZeroGetWarnings(t *testing.T) {
	for spec, want := range map[string]string{
		`Agent, spec: {limits: {perMinute: "0", atOnce: 10}}`:                                              "spec.limits.perMinute",
		`Upstream, spec: {url: "https://u.example", toolLimits: {t: {atOnce: 0}}}`:                         "spec.toolLimits.t.atOnce",
		`IdentityProvider, spec: {issuer: "https://i.example", clientID: c, userLimits: {perMinute: 0x0}}`: "spec.userLimits.perMinute",
		`Policy, spec: {allow: [{agents: [a], tools: [u/t], arguments: {n: {max: 0}}}]}`:                   "",
	} {
		documents, err := ParseYAML("f", []byte(`{apiVersion: sallyport/v1, metadata: {name: u}, kind: `+spec+`}`))
		if err != nil {
			t.Fatal(err)
		}
		if sent, _ := Reveal(documents[0].Resource); len(TextWarnings(sent)) > 0 {
			t.Errorf("%s: a node cannot tell the zeros in %s from absent fields, but warns of them", spec, sent)
		}
		if want != "" {
			want += ": " + ZeroLimit
		}
		if got := documents[0].EmptyBounds().Error(); got != want {
			t.Errorf("%s: got %q, want %q", spec, got, want)
		}
	}
}

func TestDailyCapMustBePositiveAndNameItsTool(t *testing.T) {
	const upstream = `Upstream, spec: {url: "https://u.example", `
	for spec, want := range map[string]string{
		`Agent, spec: {limits: {perDay: 0}}`:          "spec.limits.perDay: is 0",
		`Agent, spec: {limits: {perDay: "0"}}`:        "spec.limits.perDay: is 0",
		`Agent, spec: {limits: {perDay: 0x0}}`:        "spec.limits.perDay: is 0",
		`Agent, spec: {limits: {perDay: "00"}}`:       "spec.limits.perDay: ",
		`Agent, spec: {limits: {perDay: 0.0}}`:        "spec.limits.perDay: ",
		`Agent, spec: {limits: {perDay: 1}}`:          "",
		upstream + `toolLimits: {t: {perDay: 0}}}`:    "spec.toolLimits.t.perDay: is 0",
		upstream + `toolLimits: {"t*": {perDay: 5}}}`: "needs a tool's exact name",
		upstream + `toolLimits: {u/t: {perDay: 5}}}`:  "",

		upstream + `toolLimits: {u/t: {perDay: 5}, t: {perMinute: 1}}}`:   "another entry names the same tool",
		upstream + `toolLimits: {u/t: {perDay: 5}, "*": {perMinute: 1}}}`: "",
	} {
		documents, err := ParseYAML("f", []byte(`{apiVersion: sallyport/v1, metadata: {name: u}, kind: `+spec+`}`))
		if err == nil && len(documents[0].Resource.Validate()) > 0 {
			err = documents[0].Resource.Validate()
		}
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", spec, err, want)
		}
	}
}

func TestEmptyClaimsGetAWarningBecauseTheRuleThenPermitsEveryWorkload(t *testing.T) {
	for claims, want := range map[string]int{"null": 1, "{}": 1, "{actor: ann}": 0} {
		documents, err := ParseYAML("f", []byte(`{apiVersion: sallyport/v1, metadata: {name: p}, kind: Policy,
  spec: {allow: [{agents: [a], tools: [u/t], claims: `+claims+`}]}}`))
		if err != nil {
			t.Fatal(err)
		}
		if got := documents[0].EmptyBounds(); len(got) != want {
			t.Errorf("claims: %s has the warnings %v, want %d", claims, got, want)
		}
	}
}
