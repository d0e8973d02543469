package manifest

import (
	"regexp"
	"slices"
	"strings"
)

// listsWithCommas name the lists whose items can contain a comma. Groups, users and clients may be LDAP names, a JSONPath can select
// several members, and URIs and arguments are free text. TestEveryListIsClassified fails for a new list.
var listsWithCommas = []string{
	"groups", "users", "admins", "callers", "clients", "resources", "urls", "issuers", "audiences", "secretPaths", "fields", "in",
}

// ItemsMayHaveCommas reports whether the field is a list in which a comma can be part of an item.
func (f Field) ItemsMayHaveCommas() bool {
	return f.IsList && slices.ContainsFunc(f.steps, func(s step) bool {
		return s.parent.Properties != nil && slices.Contains(listsWithCommas, s.name)
	})
}

var listSeparator = regexp.MustCompile(`\s*[,\r\n]\s*`)

// SplitList splits a list at commas and lines, and removes the space around its items. An item before or after a comma may be empty.
func SplitList(text string) []string { return listSeparator.Split(strings.TrimSpace(text), -1) }
