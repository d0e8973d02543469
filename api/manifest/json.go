package manifest

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

const (
	// MaxBytes is the maximum size of one document, and of a request body that contains one.
	MaxBytes = 1 << 20
	// MaxFile is the maximum size of a file of documents.
	MaxFile = 256 << 20
)

// Decode parses one JSON document strictly: unknown or duplicate fields, wrong types and oversized lists are returned as Problems. It does
// not call Validate. Errors never quote a field's value, which might be a secret.
func Decode(data []byte) (Resource, error) {
	if len(data) > MaxBytes {
		return nil, Problems{{Message: "the document is larger than 1 MiB"}}
	}
	return decode(yamltext.FromJSON(data), New)
}

func decode(document *yamltext.Document, empty func(Kind) (Resource, error)) (Resource, error) {
	var head struct {
		APIVersion string `json:"apiVersion"`
		Kind       Kind   `json:"kind"`
	}
	// Duplicates are found below, after the size check, because finding them takes memory for each name.
	if err := document.Decode(&head, jsontext.AllowDuplicateNames(true)); err != nil {
		return nil, Problems{problemOf(err)}
	}
	switch {
	case head.APIVersion == "" && head.Kind == "":
		return nil, Problems{{Message: "is not a Sallyport resource: begin with apiVersion: " + APIVersion + " and kind: " + anyKind()}}
	case head.Kind == "":
		return nil, Problems{{Pointer: "/kind", Message: "is missing: use " + anyKind()}}
	case head.APIVersion != APIVersion:
		return nil, Problems{{Pointer: "/apiVersion", Message: fmt.Sprintf("is %q: this version reads %s", head.APIVersion, APIVersion)}}
	}
	r, err := empty(head.Kind)
	if err != nil {
		return nil, Problems{{Pointer: "/kind", Message: err.Error()}}
	}
	if problems := checkSizes(document.JSON(), reflect.TypeOf(r)); len(problems) > 0 {
		return nil, problems
	}
	if err := document.Decode(r, jsonv2.RejectUnknownMembers(true)); err != nil {
		return nil, Problems{problemOf(err)}
	}
	if policy, ok := r.(*Policy); ok {
		if problems := policy.findEmptyEnds(document); len(problems) > 0 {
			return nil, problems
		}
	}
	normalize(r)
	return r, nil
}

// normalize cleans up pasted values: it trims whitespace around URLs, and drops unrelated blocks from PEM fields. Where a tool or
// prompt must have an upstream, it rewrites SERVER__NAME as UPSTREAM/NAME. It drops an unedited translation (see MarkTranslation).
func normalize(r Resource) {
	var addresses []*string
	canonicalize := func(names []string) {
		for i, name := range names {
			names[i] = toolname.Canonical(name)
		}
	}
	switch d := r.(type) {
	case *Upstream:
		c := &d.Spec.Credential
		addresses = []*string{&d.Spec.URL, &c.Issuer, &c.TokenURL, &c.AuthorizeURL, &c.RevocationURL, &c.Resource}
		normalizePEM(&c.PrivateKey, &c.Certificate)
		normalizePEM(&d.Spec.ClientKey, &d.Spec.ClientCert)
	case *IdentityProvider:
		addresses = []*string{&d.Spec.Issuer, &d.Spec.Events.Issuer}
		normalizePEM(&d.Spec.PrivateKey, &d.Spec.Certificate)
	case *Cluster:
		addresses = []*string{&d.Spec.PublicURL}
	case *Check:
		addresses = []*string{&d.Spec.URL}
	case *Agent:
		canonicalize(d.Spec.PinnedTools)
	case *Policy:
		UnlabelClaims(d)
		if i := strings.LastIndex(d.Spec.Cedar, translationMark); i >= 0 && strings.TrimSpace(d.Spec.Cedar) == d.Spec.withMark(d.Spec.Cedar[:i]) {
			DropTranslation(d)
		}
		for _, rule := range d.Spec.Rules() {
			canonicalize(rule.Tools)
			canonicalize(rule.Prompts)
			if rule.After != nil {
				canonicalize(rule.After.Tools)
				canonicalize(rule.After.Prompts)
			}
		}
	case *Toolset:
		for i, item := range d.Spec.Items {
			d.Spec.Items[i].Tool, d.Spec.Items[i].Prompt = toolname.Canonical(item.Tool), toolname.Canonical(item.Prompt)
		}
	}
	for _, address := range addresses {
		*address = strings.TrimSpace(*address)
	}
}

// problemOf converts a JSON decoding error to a Problem that names the field instead of Go types.
func problemOf(err error) Problem {
	pointer, message := yamltext.Explain(err, hasOwnError)
	if message == yamltext.UnknownField && strings.HasSuffix(pointer, "/clients") {
		message = "is not supported by this version"
	}
	return Problem{Pointer: pointer, Message: message}
}

// hasOwnError reports whether t is a type of this package whose unmarshaler already gives a readable error for a JSON value of kind k.
func hasOwnError(t reflect.Type, k jsontext.Kind) bool {
	if t == nil {
		return false
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t == reflect.TypeFor[Duration]() {
		return k != '{' && k != '[' // objects and arrays never reach UnmarshalText
	}
	return slices.Contains([]reflect.Type{
		reflect.TypeFor[Secret](), reflect.TypeFor[Text](), reflect.TypeFor[OnStale](), reflect.TypeFor[Reuse](), reflect.TypeFor[Bound](),
	}, t)
}

// InvisibleCharacterWarnings returns a warning for each string in a JSON document that contains an invisible character. A name with such a
// character matches nothing, which would silently disable a forbid policy or a redaction. Warnings never quote the value.
func InvisibleCharacterWarnings(document []byte) (warnings []string) {
	for in := jsontext.NewDecoder(bytes.NewReader(document)); ; {
		token, err := in.ReadToken()
		if err != nil {
			return warnings
		}
		if token.Kind() != '"' || in.StackPointer() == DescriptionPointer { // a description is mostly prose
			continue
		}
		if character, found := textfile.Invisible([]byte(token.String())); found && in.StackPointer().LastToken() != "description" {
			message := invisibleProblem(character)
			warnings = append(warnings, Problem{Pointer: string(in.StackPointer()), Message: message}.Error())
		}
	}
}
