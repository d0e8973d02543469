package manifest

import (
	"strings"
	"testing"
)

func TestReservedHeadersCannotBeConfiguredToPassThroughToAnUpstream(t *testing.T) {
	for name, says := range map[string]string{
		"X-Tenant": "", "x-region": "", "Authorization": "is reserved", "cookie": "is reserved", "X-Forwarded-For": "is reserved",
		"Mcp-Session-Id": "is reserved",
		"X-User-Id":      "is reserved", "X-Shop-Key": "credential", "a b": "not a valid header name", "": "not a valid header name",
	} {
		u := &Upstream{Spec: UpstreamSpec{PassHeaders: []string{name}}}
		u.Spec.Credential.Header.Name = "x-shop-key"
		var p Problems
		u.validatePassHeaders(&p)
		text := ""
		for _, problem := range p {
			text += problem.Message
		}
		if (text == "") != (says == "") || !strings.Contains(text, says) {
			t.Errorf("header %q: got problem %q, want %q", name, text, says)
		}
	}
}
