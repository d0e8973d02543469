package bundle

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestSupportBundleKeepsOnlyTheHostsOfURLs(t *testing.T) {
	for text, want := range map[string]string{
		"https://host":     "https://host",
		"https://[::1]:8/": "https://[::1]:8",
		"ask https://host/s/SECRET/token: status 500":      "ask https://host/[hidden]: status 500",
		`"https://host?a=1\u0026key=SECRET"`:               `"https://host/[hidden]"`,
		`"Post \"https://u:SECRET@host:1\": EOF"`:          `"Post \"https://host:1\": EOF"`,
		"https://u:12/SECRET@host":                         "https://[hidden]",
		"https://u:SECRET":                                 "https://[hidden]",
		"file:///var/a.jsonl,otlp+https://u:SEC,RET@host":  "file:///[hidden], otlp+https://host",
		"token spa_0123456789abcdefghij and eyJa.eyJb.sig": "token [hidden] and [hidden]",
	} {
		if got := scrub(text); got != want {
			t.Errorf("scrub(%s) = %s, want %s", text, got, want)
		}
	}
}

func FuzzScrub(f *testing.F) {
	f.Add("p/w", `a"b`)
	f.Add("://", `\`)
	f.Fuzz(func(t *testing.T, password, tail string) {
		const secret = "CANARY"
		if strings.ContainsAny(password, ` ",`) || strings.Contains(strings.ToUpper(password+tail), secret) {
			t.Skip("a URL ends at such a character")
		}
		text, _ := json.Marshal("https://user:" + password + secret + "@host/" + secret + tail) // Marshaling a string cannot fail.
		if got := scrub(string(text)); strings.Contains(got, secret) || !json.Valid([]byte(got)) {
			t.Errorf("scrub(%s) = %s, want valid JSON without the secret", text, got)
		}
	})
}
