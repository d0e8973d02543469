package redaction

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"math/rand/v2"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// contexts are texts as tools return them, by kind. § stands for a value.
func contexts() map[string][]string {
	return map[string][]string{
		"URL": {
			"https://crm.example/users?page=2&q=§", "https://crm.example/users/§/orders?sort=-date", "/find?a=1&who=§&b=2#top",
			"https://crm.example/#/people/§", "tel:§;ext", "https://crm.example/CustomerAccounts/ByOwner/§/LatestEntries",
		},
		"log": {
			"level=warn assignee=§ attempts=3", "2027-01-04T10:00:00Z [INFO] owner:§, done", "\x1b[1;32m§\x1b[0m", "a\n§\nb", "to=<§>, relay=none",
			"+++ b/a.txt\n-§\n", "waiting...§", "連絡先は§です", "{user=§}", "id#§!",
		},
		"CSV":      {"id,owner,n\n4711,§,12\n", "4711|overdue|§|3", "7;§;8", "7\t§\t8", `"a","§","b"`, "a^§~b"},
		"Markdown": {"| 7 |§| open |", "**§**", "*§*", "`§`", "[§](https://crm.example/a)", "~~§~~", "- [x] §?"},
		"HTML":     {"<td>§</td>", "<a href='mailto:§'>Write</a>", "<input value=§>", "&lt;§&gt;", "a&nbsp;§&amp;b"},
		"source code": {
			"send(to='§')", "owner = b'§'", "x := []string{`§`}", "'a'+'§'", "WHERE a=N'§' OR b LIKE '%x'", `print("a\n§\tb")`, "/*§*/", "${A:-§}",
		},
		"JSON": {
			`Found: {"note":"line\n§\nline"}`, `Found: {"from":"Kim \u003c§\u003e"}`, `Body: "{\"a\":\"x\\n§\"}"`, `{"note":"a\t§"}`,
			"{\n  \"author\": \"§\",\n  \"url\": \"https:\\/\\/a.example\\u002f\",\n  \"list\": [ 1.50, 2 ]\n}\n",
		},
	}
}

// throughResult returns what the caller gets of a tool's text.
func throughResult(t *testing.T, rules *Rules, text string) string {
	t.Helper()
	out, _, err := rules.Result(jsontext.Value(`{"content":[{"type":"text","text":` + asJSON(text) + `}]}`))
	var result struct{ Content []struct{ Text string } }
	if err != nil || json.Unmarshal(out, &result) != nil {
		t.Fatalf("redacting %.200q = %.200s (err %v), want a result", text, out, err)
	}
	return result.Content[0].Text
}

func hashing(t *testing.T, classes ...string) *Rules {
	return newRules(t, raftfsm.Redaction{Classes: classes, Action: raftfsm.RedactionHash, HashKey: []byte("key")})
}

// randomValues returns the samples of each class, and random ones.
func randomValues(m mint) map[string][]string {
	const letters = "abcdefghijklmnopqrstuvwxyz"
	values := samples()
	values["email"] = append(values["email"], "kim.o'hara+news@corp.example", "12345@qq.example",
		"kim_corp.example#EXT#@tenant.example", "bounces+1-kim=corp.example@mail.example")
	for range 20 {
		local := m.of(letters, 1+m.IntN(8)) + m.of("._+-", m.IntN(2)) + m.text(1+m.IntN(8))
		values["email"] = append(values["email"], local+"@"+m.of(letters, 5)+".example")
		values["phone"] = append(values["phone"], "+1"+m.of("23456789", 10))
		values["card"] = append(values["card"], withCheckDigit("4"+m.of("0123456789", 14)))
		values["secret"] = append(values["secret"], "ghp_"+m.text(36))
	}
	return values
}

func TestMaskTakesOnlyItsValueAndHasOneHashInEveryContext(t *testing.T) {
	m, all := newMint(), hashing(t, Classes()...)
	for _, name := range Classes() {
		rules := hashing(t, name)
		for _, value := range randomValues(newMint())[name] {
			hash := throughResult(t, rules, value)
			if !regexp.MustCompile(`^\[` + name + ` [0-9a-f]{16}\]$`).MatchString(hash) {
				t.Fatalf("%q alone becomes %q, want one hash", value, hash)
			}
			for kind, texts := range contexts() {
				for _, text := range texts {
					want := strings.ReplaceAll(text, "§", hash)
					if got := throughResult(t, []*Rules{rules, all}[m.IntN(2)], strings.ReplaceAll(text, "§", value)); got != want {
						t.Errorf("%s in %s:\n got %q\nwant %q", value, kind, got, want)
					}
				}
			}
		}
	}
}

func TestEncodedAddressHasTheHashOfThePlainOne(t *testing.T) {
	rules := hashing(t, "email")
	inASCII := strings.NewReplacer("ü", `\u00fc`, "@", `\u0040`)
	for _, address := range append(randomValues(newMint())["email"], "kim@corp.müller.example") {
		hash := throughResult(t, rules, address)
		for text, encoded := range map[string]string{
			"/find?q=from%3A§%20again": url.QueryEscape(address),
			"/find?q=write+to+§&a=1":   url.QueryEscape(address),
			`Found: "a\n§"`:            inASCII.Replace(address),
			`Found: "§"`:               strings.ReplaceAll(address, "ü", `\u00fc`),
			`C:\Users\§\Desktop`:       address,
		} {
			if strings.Contains(encoded, "m%C3%BCller") {
				continue // browsers write such a domain in Punycode
			}
			if got, want := throughResult(t, rules, strings.ReplaceAll(text, "§", encoded)), strings.ReplaceAll(text, "§", hash); got != want {
				t.Errorf("%s:\n got %q\nwant %q", encoded, got, want)
			}
		}
	}
}

func TestNumberAfterAPhoneOrCardNumberArrives(t *testing.T) {
	m, rules := newMint(), newRules(t, class("phone", "card"))
	for value, mask := range map[string]string{
		"+14155552671": "[phone]", "+4915112345678": "[phone]", "+1 (415) 555-2671": "[phone]", "+44 (0)20 7946 0018": "[phone]",
		"+33 1 23 45 67 89": "[phone]", "4111111111111111": "[card]", "4111 1111 1111 1111": "[card]",
	} {
		for range 50 {
			next := " " + m.of("0123456789", 1+m.IntN(4)) + " OK"
			if got := throughResult(t, rules, value+next); got != mask+next {
				t.Fatalf("%q becomes %q, want %q", value+next, got, mask+next)
			}
		}
	}
}

func assertRandomFilesArriveUnchanged(t *testing.T, seeds byte) {
	rules := newRules(t, class(Classes()...))
	wrap := func(text string, width int) string {
		var out strings.Builder
		for ; len(text) > width; text = text[width:] {
			out.WriteString(text[:width] + "\n")
		}
		return out.String() + text
	}
	for seed := range seeds {
		file := make([]byte, 750_000)
		_, _ = rand.NewChaCha8([32]byte{seed}).Read(file) // cannot fail
		standard, digits := base64.StdEncoding.EncodeToString(file), hex.EncodeToString(file[:500_000])
		for encoding, text := range map[string]string{
			"base64": standard, "base64 for URLs": base64.URLEncoding.EncodeToString(file), "base64 in lines": wrap(standard, 76),
			"hex": digits, "hex in capitals": strings.ToUpper(digits), "hex in lines": wrap(digits, 60),
		} {
			if got := throughResult(t, rules, text); got != text {
				at := strings.IndexByte(got, '[')
				t.Errorf("1 MB of %s from the seed %d is changed: %q becomes %.20q",
					encoding, seed, text[max(0, at-40):min(len(text), at+60)], got[at:])
			}
		}
	}
}

func TestRandomFilesArriveUnchanged(t *testing.T) { assertRandomFilesArriveUnchanged(t, 2) }

func TestRandomFilesArriveUnchanged_Long(t *testing.T) { assertRandomFilesArriveUnchanged(t, 20) }
