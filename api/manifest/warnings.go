package manifest

import (
	"bytes"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// EmptyBound is the warning about a limit that is present without a value.
const EmptyBound = "is empty, so it limits nothing: give a value, or remove the field"

// ZeroLimit is the warning about a rate limit of 0.
const ZeroLimit = "is 0, which means no limit: remove the field, or stop calls with a forbid policy or `sallyport revoke`"

// UnexpandedVariable is the warning about a secret for which HasVariable is true. It does not quote the name, which is part of the secret.
const UnexpandedVariable = "contains ${NAME}, which is sent as it is: to read a variable, write {valueFrom: {env: NAME}}"

var (
	variable = regexp.MustCompile(`\$\{[A-Za-z_][^}]*\}`)
	// boundPointer and limitPointer match the fields that restrict something, and that do not if they are null.
	boundPointer  = regexp.MustCompile(`^/spec/allow/\d+/(approval|claims|(arguments|approval/unless)(/[^/]*/(min|max|in|like|claim))?)$`)
	limitPointer  = regexp.MustCompile(`^/spec/(limits|userLimits|toolLimits/[^/]*)/(perMinute|perDay|atOnce)$`)
	claimsPointer = regexp.MustCompile(`^/spec/allow/\d+/claims$`)
)

// HasVariable reports whether a secret contains a reference to a variable as shells and other programs write it.
func HasVariable(secret []byte) bool { return variable.Match(secret) }

// variableWarnings reports the secrets in r for which HasVariable is true.
func variableWarnings(r Resource) (warnings []string) {
	fields := r.secrets()
	for _, pointer := range slices.Sorted(maps.Keys(fields)) {
		if secret, ok := fields[pointer].(*Secret); ok && HasVariable(secret.Value().Expose()) {
			warnings = append(warnings, Problem{Pointer: pointer, Message: UnexpandedVariable}.Error())
		}
	}
	if u, ok := r.(*Upstream); ok {
		if _, query, _ := strings.Cut(u.Spec.URL, "?"); HasVariable([]byte(query)) {
			warnings = append(warnings, Problem{Pointer: "/spec/url", Message: UnexpandedVariable}.Error())
		}
	}
	return warnings
}

// Warnings describes secrets that are probably mistakes.
func (i *IdentityProvider) Warnings() []string { return variableWarnings(i) }

// EmptyBounds reports the limits that the document's text leaves empty or sets to 0. Of those, only min and max show in the decoded
// resource, so a node to which that is sent cannot find the others.
func (d *Document) EmptyBounds() Problems { return emptyBounds(d.text.JSON()) }

// ClientWarnings returns the warnings that a node cannot give, because it does not get the document as it was written.
func (d *Document) ClientWarnings() Problems { return append(d.EmptyBounds(), d.leftOut...) }

func emptyBounds(document []byte) (warnings Problems) {
	for in := jsontext.NewDecoder(bytes.NewReader(document)); ; {
		token, err := in.ReadToken()
		if err != nil {
			return warnings
		}
		isNull, isZero, isObject := token.Kind() == 'n', token.String() == "0", token.Kind() == '{'
		isEmptyObject := isObject && in.PeekKind() == '}'
		if !isNull && !isZero && !isEmptyObject {
			continue
		}
		switch at := string(in.StackPointer()); {
		case isEmptyObject && claimsPointer.MatchString(at):
			warnings.add(at, "%s", EmptyBound)
		case isZero && limitPointer.MatchString(at):
			warnings.add(at, "%s", ZeroLimit)
		case isNull && (limitPointer.MatchString(at) || boundPointer.MatchString(at)):
			warnings.add(at, "%s", EmptyBound)
		}
	}
}

// TextWarnings returns the warnings that only the JSON text of a document shows: invisible characters, and rate limits without effect.
func TextWarnings(document []byte) []string {
	warnings := InvisibleCharacterWarnings(document)
	if bytes.Contains(document, []byte(`"clusterWide":`)) {
		return warnings // Reveal writes every field of a limit, also as 0, and so its callers report EmptyBounds themselves
	}
	for _, p := range emptyBounds(document) {
		if limitPointer.MatchString(p.Pointer) {
			warnings = append(warnings, p.Error())
		}
	}
	return warnings
}
