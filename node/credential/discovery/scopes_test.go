package discovery

import (
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

func TestChooseScopesPrefersConfiguredScopesAndAddsOfflineAccessIfSupported(t *testing.T) {
	offline := ServerMetadata{ScopesSupported: []string{"x", "offline_access"}}
	tests := map[string]struct {
		configured, challenge, resource []string
		server                          ServerMetadata
		want                            []string
	}{
		"configured":            {[]string{"c"}, []string{"h"}, []string{"r"}, ServerMetadata{}, []string{"c"}},
		"challenge":             {nil, []string{"h"}, []string{"r"}, ServerMetadata{}, []string{"h"}},
		"resource":              {nil, nil, []string{"r", "s"}, ServerMetadata{}, []string{"r", "s"}},
		"nothing":               {nil, nil, nil, ServerMetadata{ScopesSupported: []string{"x"}}, nil},
		"offline":               {nil, []string{"h"}, []string{"r"}, offline, []string{"h", "offline_access"}},
		"offline, configured":   {[]string{"c"}, nil, nil, offline, []string{"c", "offline_access"}},
		"offline already there": {[]string{"offline_access", "c"}, nil, nil, offline, []string{"offline_access", "c"}},
		"offline not alone":     {nil, nil, nil, offline, nil},
		"offline not announced": {nil, nil, []string{"r"}, ServerMetadata{ScopesSupported: []string{"r"}}, []string{"r"}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			challenge := oauthmeta.Challenge{Scopes: test.challenge}
			got := ChooseScopes(test.configured, challenge, ResourceMetadata{ScopesSupported: test.resource}, test.server)
			if !slices.Equal(got, test.want) {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestChooseScopesReturnsACopy(t *testing.T) {
	configured := []string{"a", "b"}
	ChooseScopes(configured[:1], oauthmeta.Challenge{}, ResourceMetadata{}, ServerMetadata{ScopesSupported: []string{"offline_access"}})
	ChooseScopes(configured, oauthmeta.Challenge{}, ResourceMetadata{}, ServerMetadata{})[0] = "x"
	if !slices.Equal(configured, []string{"a", "b"}) {
		t.Errorf("ChooseScopes let its caller change the configured scopes to %q", configured)
	}
}

func TestStepUpAddsMissingScopesAndReportsWhetherAnyAreNew(t *testing.T) {
	tests := map[string]struct {
		before, challenge, want []string
		more                    bool
	}{
		"more":       {[]string{"a"}, []string{"b", "a"}, []string{"a", "b"}, true},
		"no more":    {[]string{"a", "b"}, []string{"b"}, []string{"a", "b"}, false},
		"none named": {[]string{"a"}, nil, []string{"a"}, false},
		"first":      {nil, []string{"a"}, []string{"a"}, true},
		"repeated":   {[]string{"a", "a"}, []string{"b"}, []string{"a", "b"}, true},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			got, more := StepUp(test.before, oauthmeta.Challenge{Scopes: test.challenge})
			if !slices.Equal(got, test.want) || more != test.more {
				t.Errorf("got %q, %t, want %q, %t", got, more, test.want, test.more)
			}
		})
	}
}
