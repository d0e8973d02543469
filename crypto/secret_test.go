package crypto

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

const canary = "canary-7f3a-secret"

// containsCanary reports whether out contains the test's secret value in any form in which fmt prints bytes.
func containsCanary(out string) bool {
	for _, form := range []string{
		canary,
		fmt.Sprintf("%x", canary),
		fmt.Sprintf("%X", canary),
		strings.Trim(fmt.Sprint([]byte(canary)), "[]"),
		strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%#v", []byte(canary)), "[]byte{"), "}"),
	} {
		if strings.Contains(out, form) {
			return true
		}
	}
	return false
}

type exportedHolder struct {
	Name   string
	Secret Secret
}

type hiddenHolder struct {
	name   string
	secret Secret
}

// wrappedSecrets returns a secret inside each kind of value that code might log by mistake.
func wrappedSecrets() map[string]any {
	s := SecretString(canary)
	return map[string]any{
		"value":           s,
		"pointer":         &s,
		"slice":           []Secret{s},
		"map":             map[string]Secret{"k": s},
		"exported field":  exportedHolder{"n", s},
		"pointer to it":   &exportedHolder{"n", s},
		"hidden field":    hiddenHolder{"n", s},
		"pointer to that": &hiddenHolder{"n", s},
		"any":             []any{s, &s},
		"error":           fmt.Errorf("failed with %v: %w", s, errors.New("cause")),
	}
}

func TestSecretDoesNotLeakThroughFmt(t *testing.T) {
	verbs := []string{"%v", "%+v", "%#v", "%s", "%x", "%X", "%q", "%d", "%c", "%U", "%b", "%o", "%e", "%t", "%p", "%T", "%100v", "%!"}
	for name, holder := range wrappedSecrets() {
		for _, verb := range verbs {
			if out := fmt.Sprintf(verb, holder); containsCanary(out) {
				t.Errorf("%s: formatting with %s leaks the secret: %s", name, verb, out)
			}
		}
		if out := fmt.Sprint(holder) + fmt.Sprintln(holder); containsCanary(out) {
			t.Errorf("%s: Sprint leaks the secret: %s", name, out)
		}
	}
	if out := fmt.Sprintf("%v %s %x %d", SecretString(canary), SecretString(canary), SecretString(canary),
		SecretString(canary)); out != "[secret] [secret] [secret] [secret]" {
		t.Errorf("printed %q, want only placeholders", out)
	}
}

func TestSecretDoesNotLeakThroughSlog(t *testing.T) {
	handlers := map[string]func(*bytes.Buffer) slog.Handler{
		"text": func(b *bytes.Buffer) slog.Handler { return slog.NewTextHandler(b, nil) },
		"json": func(b *bytes.Buffer) slog.Handler { return slog.NewJSONHandler(b, nil) },
	}
	for handlerName, newHandler := range handlers {
		for name, holder := range wrappedSecrets() {
			var out bytes.Buffer
			slog.New(newHandler(&out)).With("with", holder).Info("message", "attr", holder, slog.Group("g", "in", holder))
			if out.Len() == 0 || containsCanary(out.String()) {
				t.Errorf("%s: the output of the %s handler is empty or leaks the secret: %s", name, handlerName, out.String())
			}
		}
		var out bytes.Buffer
		slog.New(newHandler(&out)).Info("message", "attr", SecretString(canary))
		if !strings.Contains(out.String(), redacted) {
			t.Errorf("%s handler: no placeholder in %s", handlerName, out.String())
		}
	}
}

func TestSecretIsNotMarshalled(t *testing.T) {
	marshalers := map[string]func(any) ([]byte, error){
		"json": json.Marshal,
		"yaml": yaml.Marshal,
		"xml":  xml.Marshal,
		"gob": func(v any) ([]byte, error) {
			var out bytes.Buffer
			err := gob.NewEncoder(&out).Encode(v)
			return out.Bytes(), err
		},
	}
	for format, marshal := range marshalers {
		for name, holder := range wrappedSecrets() {
			out, err := marshal(holder)
			if containsCanary(string(out)) || (err != nil && containsCanary(err.Error())) {
				t.Errorf("%s: marshalling as %s leaks the secret: %q (err %v)", name, format, out, err)
			}
		}
		if out, err := marshal(exportedHolder{"n", SecretString(canary)}); err == nil {
			t.Errorf("%s marshals a secret without an error: %q", format, out)
		}
	}
	if out, err := SecretString(canary).MarshalText(); err == nil {
		t.Errorf("MarshalText = %q, want an error", out)
	}
}

func TestSecretCopiesItsInputAndComparesByValue(t *testing.T) {
	source := []byte(canary)
	s := NewSecret(source)
	source[0] = 'X'
	if s.ExposeString() != canary || string(s.Expose()) != canary {
		t.Errorf("changing the source changed the secret to %q", s.ExposeString())
	}

	tests := []struct {
		name  string
		a, b  Secret
		equal bool
	}{
		{"same", SecretString("a"), NewSecret([]byte("a")), true},
		{"different", SecretString("a"), SecretString("b"), false},
		{"prefix", SecretString("a"), SecretString("aa"), false},
		{"zero and empty", Secret{}, SecretString(""), true},
		{"zero and not", Secret{}, SecretString("a"), false},
	}
	for _, test := range tests {
		if test.a.Equal(test.b) != test.equal || test.b.Equal(test.a) != test.equal {
			t.Errorf("%s: Equal returned the wrong result, want %v", test.name, test.equal)
		}
	}
	if !(Secret{}).Empty() || !NewSecret(nil).Empty() || s.Empty() {
		t.Error("Empty must be true for the zero and nil secrets only")
	}
}
