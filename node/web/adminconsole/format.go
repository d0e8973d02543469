package adminconsole

import (
	"bytes"
	"encoding/json"
	"fmt"
	"html/template"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

func moment(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.UTC().Format(time.DateTime)
}

// relative returns the distance of t from now, such as "5 minutes ago" or "in 3 days".
func relative(t time.Time) string {
	const day = 24 * time.Hour
	ahead := time.Until(t)
	distance := ahead.Abs()
	if distance < time.Minute {
		if ahead > 2*time.Second { // another node's clock may be slightly ahead
			return "in under a minute"
		}
		return "just now"
	}
	unit, word := 365*day, "year"
	switch {
	case distance.Round(time.Minute) < time.Hour:
		unit, word = time.Minute, "minute"
	case distance.Round(time.Hour) < day:
		unit, word = time.Hour, "hour"
	case distance < 2*unit:
		unit, word = day, "day"
	}
	count := distance.Round(unit) / unit
	if count != 1 {
		word += "s"
	}
	if ahead > 0 {
		return fmt.Sprintf("in %d %s", count, word)
	}
	return fmt.Sprintf("%d %s ago", count, word)
}

// breakable escapes text. A name in it that may not fit on a phone's line can wrap after separators and between the words of CamelCase.
func breakable(text string) template.HTML {
	const fitsOnALine = 38
	var out strings.Builder
	for name := range strings.SplitAfterSeq(text, " ") {
		var previous rune
		for _, c := range name {
			if len(name) > fitsOnALine && (strings.ContainsRune("/_.#@", previous) || (unicode.IsLower(previous) && unicode.IsUpper(c))) {
				out.WriteString("<wbr>")
			}
			out.WriteString(template.HTMLEscapeString(string(c)))
			previous = c
		}
	}
	return template.HTML(out.String())
}

func truncate(text string, length int) string {
	if len(text) <= length {
		return text
	}
	return strings.ToValidUTF8(text[:length], "") + "…"
}

// summary shortens a description for a list, and reveals its invisible characters.
func summary(description string) string { return textfile.Visible(truncate(description, 240)) }

// withoutProvider returns the NAME of IDP#NAME.
func withoutProvider(id string) string { return id[strings.Index(id, "#")+1:] }

func number(n uint64) string {
	if n < 1000 {
		return strconv.FormatUint(n, 10)
	}
	return fmt.Sprintf("%s,%03d", number(n/1000), n%1000)
}

func millis(d manifest.Duration) string {
	ms := time.Duration(d).Seconds() * 1000
	if ms < 10 {
		return fmt.Sprintf("%.2g", ms)
	}
	return fmt.Sprintf("%.0f", ms)
}

// indented formats v as indented JSON. Large or deep values stay on one line, because upstreams control them and the size of the
// indentation grows quadratically with depth.
func indented(v any) (string, error) {
	var flat, out bytes.Buffer
	encoder := json.NewEncoder(&flat)
	encoder.SetEscapeHTML(false) // the template escapes HTML
	if err := encoder.Encode(v); err != nil {
		return "", err
	}
	text := flat.String()
	if len(text)*(strings.Count(text, "{")+strings.Count(text, "[")) > 4<<20 {
		return text, nil
	}
	err := json.Indent(&out, flat.Bytes(), "", "  ")
	return out.String(), err
}

var (
	plainWord    = regexp.MustCompile(`^[A-Za-z0-9_./:@=,-]+$`)
	singleQuotes = regexp.MustCompile(`['\x{2018}-\x{201b}]+`) // PowerShell also ends a string at a typographic quote
)

// shellWord quotes word for a POSIX shell, in a way that cannot start a command in PowerShell either. The commands shown on pages contain
// names that upstreams and agents control.
func shellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + singleQuotes.ReplaceAllString(word, `'"$0"'`) + "'"
}

// yamlOf formats a resource as editable YAML, without timestamps or generated Cedar. Secrets appear as {set: true}.
func yamlOf(r manifest.Resource) (string, error) {
	meta := &r.Head().Metadata
	meta.Created, meta.Modified = time.Time{}, time.Time{}
	manifest.DropTranslation(r)
	text, err := json.Marshal(r)
	if err != nil {
		return "", err
	}
	var out strings.Builder
	err = yamltext.WriteDocument(&out, text)
	return out.String(), err
}
