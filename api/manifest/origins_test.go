package manifest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func withOrigins(origins ...string) *Cluster {
	return settings(func(s *ClusterSpec) { s.AllowedOrigins = origins })
}

func TestAllowedOriginsAreStoredAsBrowsersSendThem(t *testing.T) {
	c := withOrigins("HTTPS://Chat.example:443/", "https://chat.example:8443", "https://[2001:DB8::1]")
	want := []string{"https://chat.example", "https://chat.example:8443", "https://[2001:db8::1]"}
	if got, problems := c.Record().AllowedOrigins, c.Validate(); !slices.Equal(got, want) || len(problems) > 0 {
		t.Errorf("got %q with the problems %v, want %q without any", got, problems, want)
	}
}

func TestInvalidAllowedOriginsAreRefused(t *testing.T) {
	for origin, want := range map[string]string{
		"*":                        "wildcard",
		"https://*.example":        "wildcard",
		"null":                     "begin it with https://",
		"chat.example":             "begin it with https://",
		"http://chat.example":      "use https",
		"https://ann@chat.example": "user name",
		"https://chat.example/app": "write https://chat.example",
		"https://chat.example?a":   "write https://chat.example",
		"https://chat.example:":    "is not an origin",
		"https://bücher.example":   "Punycode",
		"https://First.example/":   "listed twice",
	} {
		if got := fmt.Sprint(withOrigins("https://first.example", origin).Validate()); !strings.Contains(got, want) {
			t.Errorf("%s has the problems %s, want %q", origin, got, want)
		}
	}
}

func FuzzStoredOriginCanBeAppliedAgain(f *testing.F) {
	f.Add("https://Chat.example:443/")
	f.Add("http://[::1]:80")
	f.Fuzz(func(t *testing.T, origin string) {
		c := withOrigins(origin)
		if len(c.Validate()) > 0 {
			return
		}
		stored := c.Record().AllowedOrigins
		again := withOrigins(stored...)
		if got, problems := again.Record().AllowedOrigins, again.Validate(); !slices.Equal(got, stored) || len(problems) > 0 {
			t.Errorf("%q is stored as %q, and then as %q with the problems %v, want no change", origin, stored, got, problems)
		}
	})
}
