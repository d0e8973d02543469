package adminconsole

import (
	"cmp"
	"html/template"
	"regexp"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// wording formats the API's texts for the console. Those texts are written for files and shells, so they name fields by their paths and
// remedies by their commands. Both are stable interfaces, so the console can replace them with labels and links, and needs to understand
// nothing else of a text. Whatever stands in double quotes is somebody's own text, and stays as it is.
type wording struct {
	// kind is the kind whose fields the text most probably names. It may be empty.
	kind manifest.Kind
	// subject is the person that a command without a name is about.
	subject string
	// formatsCode shows all text in backquotes as code. It is for texts that the product has written in full.
	formatsCode bool
	// namesBareFields also replaces a field's name without its path, such as clientID. It is for texts about a field of the kind.
	namesBareFields bool
}

// replaceable matches text in double quotes, text in backquotes with the word that introduces it, and a word that may name a field.
var replaceable = regexp.MustCompile(`"(?:[^"\\]|\\.)*"` +
	"|\\b([Rr]un |runs |until )?`([^`]+)`|`([^`]+)`" +
	`|(^|[ (])((?:spec|credential|claims)\.[A-Za-z][\w.-]*\w|[a-z]+[A-Z]\w*)(: true)?`)

// resourceBefore matches the name with which a warning about another resource begins, such as "role/finance:".
var resourceBefore = regexp.MustCompile(`\b([a-z]+)/[\w-]+:$`)

func (w wording) format(text string) template.HTML {
	var out strings.Builder
	end := 0
	for _, match := range replaceable.FindAllStringSubmatchIndex(text, -1) {
		group := func(n int) string { return text[max(match[2*n], 0):max(match[2*n+1], 0)] }
		if about := resourceBefore.FindStringSubmatch(text[end:match[0]]); about != nil {
			w.kind, _ = manifest.ParseKind(about[1]) // any other word leaves the kind open
		}
		replacement := ""
		if code := group(2) + group(3); code != "" {
			replacement = w.formatCode(group(1), code)
		} else if label, ok := w.labelOf(group(5)); ok {
			replacement = group(4) + "“" + escape(label) + "”"
		}
		out.WriteString(escape(text[end:match[0]]) + cmp.Or(replacement, escape(group(0))))
		end = match[1]
	}
	return template.HTML(out.String() + escape(text[end:]))
}

func escape(text string) string { return template.HTMLEscapeString(text) }

// formatCode returns the HTML for text in backquotes and the word before it, or "" to leave them as they are.
func (w wording) formatCode(introduction, code string) string {
	if label, to, ok := findRemedy(code, w.subject); ok {
		verb := map[string]string{"Run ": "Use ", "run ": "use ", "runs ": "uses ", "until ": "until you use "}[introduction]
		return verb + `<a href="` + escape(to) + `">` + escape(label) + "</a>"
	}
	if label, ok := w.labelOf(code); ok && w.formatsCode {
		return introduction + "“" + escape(label) + "”"
	}
	if w.formatsCode || strings.HasPrefix(code, "sallyport ") {
		return introduction + `<code class="name">` + escape(code) + "</code>"
	}
	return ""
}

var camelCase = regexp.MustCompile(`^[a-z]+[A-Z]\w*$`)

// labelOf returns the label of the field that a word names.
func (w wording) labelOf(word string) (string, bool) {
	if strings.Contains(word, ".") {
		return labelAt(w.kind, strings.TrimPrefix(word, "spec."))
	}
	if w.namesBareFields && w.kind != "" && camelCase.MatchString(word) {
		for _, c := range captionsOf(w.kind) {
			if strings.HasSuffix("."+c.path, "."+word) {
				return c.label, true
			}
		}
	}
	return "", false
}

// labelAt returns the label of the field at a path, or the title of the section that has the fields below the path. It prefers the fields
// of the kind k, but a text about one resource can name a field of another.
func labelAt(k manifest.Kind, path string) (string, bool) {
	name, _, _ := strings.Cut(path, ".")
	if label, ok := map[string]string{"cedar": "Cedar text", "roles": "Roles", "eventWebhook": "Webhook for events"}[name]; ok {
		return label, true // no section has these
	}
	for _, kind := range []manifest.Kind{k, ""} {
		if c, ok := findCaption(kind, path); ok {
			return c.label + c.nameEntry(path), true
		}
		for _, s := range formSections() {
			for _, c := range s.captions {
				if cmp.Or(kind, s.kind) == s.kind && isWithin(c.path, path) {
					return s.title, true
				}
			}
		}
	}
	return "", false
}

// nameEntry returns the words that tell which entry of the caption's list or map a path leads into, or "" if it leads into none.
func (c caption) nameEntry(path string) string {
	rest, isInEntry := strings.CutPrefix(path, c.path+".")
	if !isInEntry || c.noun == "" {
		return ""
	}
	key, _, _ := strings.Cut(rest, ".")
	if index, err := strconv.Atoi(key); err == nil && c.keyLabel == "" {
		return ", " + c.noun + " " + strconv.Itoa(index+1)
	}
	return ", " + key
}

// withCode formats a remedy, or another text that the product has written.
func withCode(text string) template.HTML { return wording{formatsCode: true}.format(text) }

// plainly formats a message that may quote a server or an identity provider.
func plainly(text string) template.HTML { return wording{}.format(text) }

// remedyFor is withCode for a remedy that is about the user with an id.
func remedyFor(id, text string) template.HTML {
	return wording{subject: id, formatsCode: true}.format(text)
}

// Say formats a notice, a warning or an error. The YAML editor shows it unchanged, because its reader works with the paths.
func (q *request) Say(text string) template.HTML {
	if q.isEditingYAML {
		return template.HTML(escape(text))
	}
	return wording{kind: q.kind}.format(text)
}

func capitalize(text string) string {
	if text == "" || text[0] < 'a' || text[0] > 'z' {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}
