package importer

import (
	"regexp"
	"slices"
	"strings"
)

// references matches the variable syntaxes of clients: ${{ secrets.X }} (Continue); ${X}, ${X:-default}, ${env:X}, ${file:PATH} and
// ${input:id} (most clients); {env:X} and {file:PATH} (opencode); $X and %X% (Gemini CLI, Goose, Copilot). The last two match only
// upper-case names, because a literal secret may contain $ or %.
var references = regexp.MustCompile(
	`\$\{\{\s*(?:secrets|inputs)\.([^{}\s]+)\s*\}\}|\$\{([^{}]*)\}|\{((?:env|file):[^{}]+)\}|\$([A-Z_][A-Z0-9_]{2,` +
		`})\b|%([A-Z_][A-Z0-9_]{2,})%`,
)

// expand substitutes the references in text and lists those that have no value. env holds the entry's own variables, which take precedence.
// An empty value counts as missing unless mayBeEmpty is set.
func (p *parser) expand(text string, env map[string]string, mayBeEmpty bool) (value string, unresolved []string) {
	value = references.ReplaceAllStringFunc(text, func(reference string) string {
		parts := references.FindStringSubmatch(reference)
		name := strings.Join(parts[1:], "") // only one capture group matches, so joining them yields the name
		if inner, ok := env[name]; ok {
			got, missing := p.expand(inner, nil, mayBeEmpty) // the value may contain references too
			unresolved = append(unresolved, missing...)
			return got
		}
		got, ok := p.lookUp(name)
		if !ok || (got == "" && !mayBeEmpty) {
			plain, _, _ := strings.Cut(name, ":-") // report the name without its default value, which may be a secret
			shown := "${" + plain + "}"
			if bare := parts[4]+parts[5] != ""; bare && !standsAlone(reference, text) {
				shown = "a variable ($NAME or %NAME%) within its text" // the name is not quoted, because it may be part of a literal secret
			}
			if !slices.Contains(unresolved, shown) {
				unresolved = append(unresolved, shown)
			}
		}
		return got
	})
	return value, unresolved
}

// standsAlone reports whether reference is a whole word or a whole URL component in text.
func standsAlone(reference, text string) bool {
	return slices.Contains(strings.FieldsFunc(text, func(c rune) bool { return strings.ContainsRune(" /?&=:", c) }), reference)
}

func (p *parser) lookUp(name string) (string, bool) {
	if id, isInput := strings.CutPrefix(name, "input:"); isInput {
		if p.options.Input != nil {
			if secret, ok := p.options.Input(id); ok {
				return secret.ExposeString(), true
			}
		}
		p.missing(id)
		return "", false
	}
	if path, isFile := strings.CutPrefix(name, "file:"); isFile {
		if p.options.File == nil {
			return "", false
		}
		content, err := p.options.File(path)
		return strings.TrimSpace(string(content)), err == nil
	}
	name, fallback, hasFallback := strings.Cut(strings.TrimPrefix(name, "env:"), ":-")
	if p.options.Env != nil {
		if value, ok := p.options.Env(name); ok && value != "" {
			return value, true
		}
	}
	return fallback, hasFallback
}
