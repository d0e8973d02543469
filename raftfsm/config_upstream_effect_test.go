package raftfsm

import (
	"reflect"
	"slices"
	"testing"
)

func TestEveryUpstreamFieldDeclaresInATagWhatChangingItAffects(t *testing.T) {
	effects := []Effect{
		AffectsAddress, AffectsTrust, AffectsIssuer, AffectsClient, AffectsTarget, AffectsRouting, AffectsClaims, AffectsCloud, AffectsOwnRule,
		AffectsNothing,
	}
	for field := range reflect.TypeFor[Upstream]().Fields() {
		if tag := field.Tag.Get("affects"); !slices.Contains(effects, Effect(tag)) {
			t.Errorf("Upstream.%s has the tag affects:%q, want one of %q: see config_upstream_effect.go", field.Name, tag, effects)
		}
	}
}

func TestComparingUpstreamsTreatsEmptyAndAbsentFieldsAsEqual(t *testing.T) {
	decoded, planned := &Upstream{}, &Upstream{CACert: []byte{}, TokenParams: map[string]string{}, Issuer: "https://login.example"}
	if got := FirstChange(decoded, planned, AffectsTrust, AffectsTarget); got != "" {
		t.Errorf("FirstChange = %q, want none", got)
	}
	if got := FirstChange(decoded, planned, AffectsTrust, AffectsIssuer); got != "Issuer" {
		t.Errorf("FirstChange = %q, want Issuer", got)
	}
}
