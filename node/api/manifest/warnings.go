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

// UnexpandedVariable is the warning about a secret for which HasVariable is true. It does not quote the name, which is part of the secret.
const UnexpandedVariable = "contains ${NAME}, which is sent as it is: to read a variable, write {valueFrom: {env: NAME}}"

var (
	variable = regexp.MustCompile(`\$\{[A-Za-z_][^}]*\}`)
	// boundPointer matches the fields that restrict something, and that do not if they are null.
	boundPointer = regexp.MustCompile(
		`^/spec/(allow/\d+/(approval|(arguments|approval/unless)(/[^/]*/(min|max|in|like))?)|` +
			`(limits|userLimits|toolLimits/[^/]*)/(perMinute|atOnce))$`,
	)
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

// EmptyBounds reports the limits that the document's text leaves empty. Only min and max stay empty in the decoded resource, so a node
// cannot find the others.
func (d *Document) EmptyBounds() (warnings Problems) {
	for in := jsontext.NewDecoder(bytes.NewReader(d.text.JSON())); ; {
		token, err := in.ReadToken()
		if err != nil {
			return warnings
		}
		if token.Kind() == 'n' && boundPointer.MatchString(string(in.StackPointer())) {
			warnings.add(string(in.StackPointer()), "%s", EmptyBound)
		}
	}
}
