package corpus

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"unicode"
)

// The shapes of a tool's result.
const (
	Records    = "records"    // a JSON array of issue records in a text block
	Prose      = "prose"      // Markdown with non-ASCII text
	Structured = "structured" // records as structuredContent, repeated in a text block
)

// Shapes lists all shapes.
func Shapes() []string { return []string{Records, Prose, Structured} }

// Result returns a tool's result of about size bytes. Like real JSON, it compresses about fourfold with gzip.
// The same arguments always give the same bytes.
func Result(shape string, size int) []byte {
	type block struct {
		Type string `json:"type"`
		Text string `json:"text"`
	}
	var result struct {
		Type       string          `json:"resultType"`
		Content    []block         `json:"content"`
		Structured json.RawMessage `json:"structuredContent,omitempty"`
	}
	random, text := rand.New(rand.NewPCG(1, 2)), ""
	switch shape {
	case Prose:
		text = markdown(random, size)
	case Structured:
		text = `{"issues":` + records(random, size/2) + `}`
		result.Structured = json.RawMessage(text)
	default:
		text = records(random, size)
	}
	result.Type, result.Content = "complete", []block{{"text", text}}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(result) // cannot fail: result holds only strings and valid JSON
	return bytes.TrimSpace(out.Bytes())
}

const (
	english = "the request fails when a user opens settings page after login and we expected that server returns an error but it retries " +
		"forever with timeout in version of client library so please check logs for details cache is empty on second attempt"
	foreign = "Größe déjà año Überprüfung résumé соединение ошибка 設定 失败 확인 → — ✓"
)

func sentence(random *rand.Rand, words []string, length int) string {
	chosen := make([]string, length)
	for i := range chosen {
		chosen[i] = words[random.IntN(len(words))]
	}
	return strings.Join(chosen, " ")
}

// vocabulary returns the words of the tools' descriptions, with their repetitions. Text made of them compresses about as real text does.
func vocabulary() (words []string) {
	for line := range strings.Lines(servers) {
		words = append(words, strings.FieldsFunc(strings.Split(line, "\t")[2], func(c rune) bool { return !unicode.IsLetter(c) })...)
	}
	return words
}

// records returns a JSON array of records of about 450 bytes each. Quoted as a JSON string, the array takes about size bytes.
func records(random *rand.Rand, size int) string {
	const format = `{"id":%d,"title":%q,"created":"2026-%02d-%02dT%02d:%02d:07Z","url":"https://tracker.example/acme/shop/issues/%[1]d",` +
		`"author":{"name":"%[7]s","email":"%[7]s@acme.example"},"state":"open","milestone":null,"labels":[%[8]q,%[9]q],"body":%[10]q}`
	words, names := vocabulary(), strings.Fields("ada grace linus ken barbara dennis radia edsger")
	var all []string
	for total := 0; total < size; {
		record := fmt.Sprintf(
			format, 1000+len(all), sentence(random, words, 7), 1+random.IntN(12), 1+random.IntN(28), random.IntN(24), random.IntN(60),
			fmt.Sprint(names[random.IntN(len(names))], random.IntN(100)), sentence(random, words, 1), sentence(random, words, 1),
			sentence(random, words, 11)+".\n"+sentence(random, words, 11)+".\n"+sentence(random, words, 11)+".",
		)
		all, total = append(all, record), total+len(record)+strings.Count(record, `"`)+strings.Count(record, `\`)+1
	}
	return "[" + strings.Join(all, ",") + "]"
}

func markdown(random *rand.Rand, size int) string {
	words := strings.Fields(english + " " + foreign)
	var text strings.Builder
	for section := 1; text.Len() < size; section++ {
		fmt.Fprintf(
			&text, "## %d. %s\n\n%s. \"%s\", see [%s](https://wiki.example/%d).\n\n- `%s`: %s\n- %s (ask team%d@acme.example)\n\n", section,
			sentence(random, words, 4), sentence(random, words, 40), sentence(random, words, 5), sentence(random, words, 2), random.IntN(9999),
			sentence(random, words, 1), sentence(random, words, 10), sentence(random, words, 10), random.IntN(20),
		)
	}
	return text.String()
}
