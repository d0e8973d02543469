package importer

import "regexp"

var (
	// settingHeader matches the names of headers that select tools, a version, a place or an account, such as GitHub's X-MCP-Tools.
	settingHeader = regexp.MustCompile(`(?i)(^|-)(tools|toolsets?|features|mode|version|language|locale|timezone|region|host|domain|site|` +
		`env|environment|profile|model|email|(project|tenant|team|org|organization|workspace)(-id|-name|-slug)?)$`)
	settingWords = regexp.MustCompile(`^[\w.@/-]+(, ?[\w.@/-]+)*$`)
)

// isPlainHeader reports whether neither the name nor the value of a header could be a secret. value is h.value with its references
// resolved. A password can be any word, so words count as a setting only under a name that is known for settings.
func isPlainHeader(h header, value string) bool {
	const maxPlainValue = 8 << 10
	isSetting := switchValue.MatchString(value) || plainURL.MatchString(value) ||
		(settingHeader.MatchString(h.name) && settingWords.MatchString(value))
	hasSecretValue := couldBeSecret(value) || refersToSecret(h.value, nil)
	return isSetting && !isSecretName(h.name) && !hasSecretValue && len(value) <= maxPlainValue
}
