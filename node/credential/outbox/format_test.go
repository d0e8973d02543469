package outbox

import (
	"bytes"
	"crypto/sha256"
	"strings"
	"testing"
)

func marked(t testing.TB, m Mark) []byte {
	t.Helper()
	data, err := encodeMark(m)
	ok(t, err)
	return data
}

func answered(t testing.TB, mark []byte, a answer) []byte {
	t.Helper()
	tail, err := encodeAnswer(mark, a)
	ok(t, err)
	return append(bytes.Clone(mark), tail...)
}

// sealedWith appends a valid checksum to content, so that the decoder goes on to parse it.
func sealedWith(content string) []byte {
	sum := sha256.Sum256([]byte(content))
	return append([]byte(content), sum[:]...)
}

func TestTruncatedAndCorruptOutboxFilesAreDetected(t *testing.T) {
	mark := marked(t, markOf(1))
	whole := answered(t, mark, answer{keyID: 3, sealed: answerOf(1)})
	// An outbox file has the record of a request (the mark), followed by the response. Corruption in the first part must make the file
	// unreadable. Corruption in the response must be detected, and leave the first part readable.
	check := func(what string, at int, data []byte) {
		t.Helper()
		m, size, err := decodeMark(data)
		if at < len(mark) {
			if err == nil {
				t.Errorf("%s at byte %d: decoded as %+v, want an error", what, at, m)
			}
			return
		}
		if err != nil || m != markOf(1) || size != len(mark) {
			t.Errorf("%s at byte %d: decodeMark = %+v, %d bytes, %v, want the intact mark", what, at, m, size, err)
		} else if a, err := decodeAnswer(data, size); err == nil {
			t.Errorf("%s at byte %d: decoded as %+v, want an error", what, at, a)
		}
	}
	for n := range whole {
		check("torn", n, whole[:n])
		zeroed := bytes.Clone(whole)
		clear(zeroed[n:])
		check("zeroed", n, zeroed)
	}
	for bit := range 8 * len(whole) {
		flipped := bytes.Clone(whole)
		flipped[bit/8] ^= 1 << (bit % 8)
		check("flipped", bit/8, flipped)
	}
	check("longer", len(whole), append(bytes.Clone(whole), 0))
	// Put the response behind the record of another request, which has the same length. The checksum must reveal the mismatch.
	other := marked(t, markOf(2))
	if _, err := decodeAnswer(append(other, whole[len(mark):]...), len(other)); err == nil {
		t.Error("a response was accepted after the mark of another attempt")
	}
	if a, err := decodeAnswer(whole, len(mark)); err != nil || a.keyID != 3 || !bytes.Equal(a.sealed, answerOf(1)) {
		t.Errorf("decoding the intact file = %+v, %v, want the response", a, err)
	}
}

const forgedMark = `{"attempt":"00000000000000000000000000000001","credential":"c","generation":1,"kind":"refresh",` +
	`"time":"2026-10-01T12:00:00Z","incarnation":"r"}`

func TestOutboxRejectsRequestRecordsWithANonCanonicalEncoding(t *testing.T) {
	with := func(old, replacement string) string {
		return magic + strings.Replace(forgedMark, old, replacement, 1) + "\n"
	}
	if _, _, err := decodeMark(sealedWith(with("", ""))); err != nil {
		t.Fatalf("test setup: the canonical encoding does not decode: %v", err)
	}
	for name, content := range map[string]string{
		"nothing":           "",
		"only the format":   magic,
		"a later format":    strings.Replace(with("", ""), "1", "2", 1),
		"no line break":     magic + forgedMark,
		"no object":         magic + "null\n",
		"a list":            magic + "[]\n",
		"an unknown field":  with(`"r"}`, `"r","x":1}`),
		"a field twice":     with(`"kind"`, `"kind":"refresh","kind"`),
		"a field missing":   with(`"generation":1,`, ""),
		"another spelling":  with(`"kind"`, `"Kind"`),
		"a space":           with(`:1,`, `: 1,`),
		"a negative number": with(`:1,`, `:-1,`),
		"a huge number":     with(`:1,`, `:18446744073709551616,`),
		"another time zone": with("12:00:00Z", "12:00:00+00:00"),
		"no time":           with("2026-10-01T12:00:00Z", ""),
		"a path as id":      with("0000000000", "../../../."),
		"no credential":     with(`"c"`, `""`),
		"a long header":     with(`"c"`, `"`+strings.Repeat("c", maxHeader)+`"`),
		"a deep header":     magic + strings.Repeat(`{"answer":`, 700) + "\n",
		"a huge file":       with("", "") + strings.Repeat("a", maxFile),
	} {
		t.Run(name, func(t *testing.T) {
			if m, _, err := decodeMark(sealedWith(content)); err == nil {
				t.Errorf("non-canonical data decoded as %+v, want an error", m)
			}
		})
	}
}

func TestOutboxRejectsStoredResponsesWithANonCanonicalEncoding(t *testing.T) {
	mark := sealedWith(magic + forgedMark + "\n")
	decode := func(tail string) (answer, error) { return decodeAnswer(sealedWith(string(mark)+tail), len(mark)) }
	if _, err := decode(`{"key":1,"bytes":2}` + "\nab"); err != nil {
		t.Fatalf("test setup: the canonical encoding does not decode: %v", err)
	}
	for name, tail := range map[string]string{
		"nothing":          "",
		"no line break":    `{"key":1,"bytes":2}`,
		"no object":        "null\nab",
		"an unknown field": `{"key":1,"bytes":2,"x":1}` + "\nab",
		"no answer":        `{"key":1,"bytes":0}` + "\n",
		"a shorter answer": `{"key":1,"bytes":2}` + "\na",
		"a longer answer":  `{"key":1,"bytes":2}` + "\nabc",
		"a huge answer":    `{"key":1,"bytes":262145}` + "\n" + strings.Repeat("a", MaxAnswer+1),
		"a key of 33 bits": `{"key":4294967296,"bytes":2}` + "\nab",
		"a long header":    `{"key":1,"bytes":2}` + strings.Repeat(" ", maxHeader) + "\nab",
	} {
		t.Run(name, func(t *testing.T) {
			if a, err := decode(tail); err == nil {
				t.Errorf("non-canonical data decoded as %+v, want an error", a)
			}
		})
	}
}

// FuzzDecode decodes arbitrary outbox files. Each input is tried as it is, and also with valid checksums added, because the fuzzer would
// otherwise never get past the checksums.
func FuzzDecode(f *testing.F) {
	mark := marked(f, markOf(1))
	whole := answered(f, mark, answer{keyID: 1 << 31, sealed: answerOf(2)})
	f.Add(mark[:len(mark)-sha256.Size], whole[len(mark):len(whole)-sha256.Size])
	f.Add([]byte(magic+"{}\n"), []byte(`{"key":1,"bytes":2}`+"\nab"))
	f.Add(whole, []byte(nil))
	f.Fuzz(func(t *testing.T, head, tail []byte) {
		for _, data := range [][]byte{sealedWith(string(sealedWith(string(head))) + string(tail)), head} {
			m, size, err := decodeMark(data)
			if err != nil {
				continue
			}
			if err := m.check(); err != nil {
				t.Error(err)
			}
			if again := marked(t, m); !bytes.Equal(again, data[:size]) {
				t.Errorf("%q decodes as %+v, which encodes as %q, want the same bytes", data, m, again)
			}
			a, err := decodeAnswer(data, size)
			if err != nil {
				continue
			}
			if again := answered(t, data[:size], a); !bytes.Equal(again, data) {
				t.Errorf("%q decodes as %+v, which encodes as %q, want the same bytes", data, a, again)
			}
		}
	})
}
