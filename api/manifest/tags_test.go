package manifest

import (
	"strings"
	"testing"
)

func TestLimitsInStructTagsAreEnforced(t *testing.T) {
	for name, test := range map[string]struct {
		resource Resource
		want     string
	}{
		"items": {&Upstream{Spec: UpstreamSpec{PassHeaders: labelNames(17)}}, "spec.passHeaders: has 17 items, more than 16"},
		"items in a list": {
			&Policy{Spec: PolicySpec{Allow: []Rule{{}, {Users: labelNames(65)}}}}, "spec.allow.1.users: has 65 items, more than 64: use a role",
		},
		"entries": {&Agent{Envelope: Envelope{Metadata: Metadata{Labels: manyParams(65)}}}, "metadata.labels: has 65 entries, more than 64"},
		"bytes":   {&Cluster{Spec: ClusterSpec{PublicURL: strings.Repeat("x", 2049)}}, "spec.publicURL: has 2049 bytes, more than 2048"},
		"a number in a map": {
			&Upstream{Spec: UpstreamSpec{ToolLimits: map[string]Limits{"t": {AtOnce: 1_000_001}}}},
			"spec.toolLimits.t.atOnce: is 1000001, more than 1000000: omit it",
		},
		"values": {&Redaction{Spec: RedactionSpec{Of: "both"}}, `spec.of: "both" does not exist: use results or arguments`},
	} {
		if got := test.resource.Validate().Error(); !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
	if got := (&Upstream{Spec: UpstreamSpec{PassHeaders: labelNames(16)}}).Validate().Error(); strings.Contains(got, "passHeaders") {
		t.Errorf("a list exactly at the limit is refused: %s", got)
	}
}
