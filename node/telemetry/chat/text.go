package chat

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

const (
	// maxName is the length of tool names that MCP allows.
	maxName = 128
	// maxText limits the bytes of a message's text. Discord has the lowest limit, and refuses more than 2,000 characters.
	maxText = 2000
)

// Text is the part of a message that people read. It keeps the gateway's own words apart from names, because each service has its own
// markup, and a name must not become a link or a mention in any of them.
type Text []span

type span struct {
	kind spanKind
	text string
}

type spanKind int

const (
	wordsSpan spanKind = iota
	linkSpan
	nameSpan
	codeSpan
)

func (s span) isName() bool { return s.kind == nameSpan || s.kind == codeSpan }

// Words returns the gateway's own words, which are not escaped.
func Words(words string) Text { return Text{{wordsSpan, words}} }

// Link returns the address of one of the gateway's pages.
func Link(address string) Text { return Text{{linkSpan, address}} }

// Name returns a name that an outsider has chosen, such as that of a person or an app.
func Name(name string) Text { return Identifier(withoutLinks(name)) }

// Identifier returns the name of a resource, or a user's id or email address. Unlike Name, it leaves dots and colons as they are.
func Identifier(name string) Text { return Text{{nameSpan, visibleLine(name)}} }

// Code quotes an outsider's name as code, so that it cannot pass for a part of the sentence.
func Code(name string) Text { return Text{{codeSpan, visibleLine(withoutLinks(name))}} }

// Format replaces each %s in the gateway's own words with the next argument. It knows no other verbs.
func Format(words string, arguments ...Text) (t Text) {
	for _, argument := range arguments {
		before, after, _ := strings.Cut(words, "%s")
		t = slices.Concat(t, Words(before), argument)
		words = after
	}
	return append(t, Words(words)...)
}

// Join puts the gateway's own words between texts.
func Join(texts []Text, separator string) (t Text) {
	for i, text := range texts {
		if i > 0 {
			t = append(t, Words(separator)...)
		}
		t = append(t, text...)
	}
	return t
}

// String returns the text in Slack's markup, however long it is.
func (t Text) String() string { return t.write(slackMarkup) }

// link returns the text's link, or "" if it has none.
func (t Text) link() string {
	for _, s := range t {
		if s.kind == linkSpan {
			return s.text
		}
	}
	return ""
}

// markup writes one name so that a service shows it as text.
type markup func(span) string

// fit writes the text within maxText. It cuts the longest names and not the end, because the link is there.
func (t Text) fit(m markup) string {
	written := t.write(m)
	for size := maxText / 2; len(written) > maxText && size > 0; size /= 2 {
		written = t.write(func(s span) string { return m(span{s.kind, cut(s.text, size)}) })
	}
	return written
}

func (t Text) write(m markup) string {
	var out strings.Builder
	for _, s := range t {
		if s.isName() {
			out.WriteString(m(s))
		} else {
			out.WriteString(s.text)
		}
	}
	return out.String()
}

var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// slackMarkup escapes the characters that Slack and Google Chat read as markup for links and for mentions such as <!channel>.
func slackMarkup(s span) string {
	if s.kind == codeSpan {
		return slackEscaper.Replace(backquote(s.text))
	}
	return slackEscaper.Replace(s.text)
}

var (
	// ordinaryName matches the names in which Markdown finds nothing to interpret.
	ordinaryName = regexp.MustCompile(`^\pL([\pL\pM\pN ,'()-]|\. )*$`)
	// mentionBreaker covers what quoting as code does not. Mattermost rewrites Slack's <…> before it parses Markdown, and Discord documents
	// no way to switch off mentions at its URL for Slack's messages. Entities would not do, because code shows them undecoded.
	mentionBreaker = strings.NewReplacer("<", "‹", ">", "›", "@everyone", "[@]everyone", "@here", "[@]here")
)

// markdown quotes all but ordinary names as code. Backslashes would not do, because Mattermost looks for mentions in parsed text.
func markdown(s span) string {
	if s.kind == nameSpan && ordinaryName.MatchString(s.text) {
		return s.text
	}
	return backquote(mentionBreaker.Replace(cmp.Or(s.text, " "))) // two adjacent backquotes would open a longer span
}

// plainText is for a place that has no markup. The backquotes only show where a name ends.
func plainText(s span) string {
	if s.kind == codeSpan {
		return backquote(s.text)
	}
	return s.text
}

func backquote(name string) string { return "`" + strings.ReplaceAll(name, "`", "'") + "`" }

// Shorten cuts a name that is longer than a tool's may be.
func Shorten(name string) string { return cut(name, maxName) }

func cut(name string, size int) string {
	if len(name) <= size {
		return name
	}
	return strings.ToValidUTF8(name[:size], "") + "…"
}

var lineJoiner = strings.NewReplacer("\n", " ", "\r", " ")

// visibleLine shows invisible characters, and keeps a name from starting a line of its own.
func visibleLine(name string) string { return textfile.Visible(lineJoiner.Replace(name)) }

// linkMark matches a colon or a dot, in each form that a host name may have, with the space after it if there is one.
var linkMark = regexp.MustCompile(`[.:\x{3002}\x{FF0E}\x{FF61}] ?`)

// withoutLinks puts dots and colons in brackets, because chat programs turn URLs and bare host names into links, even in code.
func withoutLinks(text string) string {
	return linkMark.ReplaceAllStringFunc(text, func(mark string) string {
		if strings.HasSuffix(mark, " ") {
			return mark
		}
		return "[" + mark + "]"
	})
}
