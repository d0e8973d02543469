package outbox

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

// MaxAnswer is the maximum size of a sealed response in bytes.
const MaxAnswer = 256 << 10

// The file of a token request starts with the encoded Mark: the magic line, one line of JSON (header), and the SHA-256 of both. A stored
// response follows: one line of JSON (answerHeader), the sealed response, and the SHA-256 of everything from the start of the file.
const (
	magic     = "sallyport outbox 1\n"
	maxHeader = 8 << 10
	maxFile   = len(magic) + 2*maxHeader + MaxAnswer + 2*sha256.Size
)

const attemptBytes = 16

// Mark is the record that a node writes to disk just before it sends a token request, so that after a crash it knows that the request may
// have been sent.
type Mark struct {
	// Attempt is the id of the token request: 16 bytes in lower-case hex.
	Attempt string
	// Credential is the id of the credential to renew or obtain, and Generation is its current version.
	Credential string
	Generation uint64
	// Kind says what the request carries, such as a refresh token or a code.
	Kind string
	Time time.Time
	// Incarnation identifies the run of the node that sends the request. Requests of earlier runs are no longer in flight.
	Incarnation string
}

type answer struct {
	keyID  uint32
	sealed []byte
}

type header struct {
	Attempt     string    `json:"attempt"`
	Credential  string    `json:"credential"`
	Generation  uint64    `json:"generation"`
	Kind        string    `json:"kind"`
	Time        time.Time `json:"time"`
	Incarnation string    `json:"incarnation"`
}

type answerHeader struct {
	Key   uint32 `json:"key"`
	Bytes int    `json:"bytes"`
}

func (m Mark) check() error {
	if !isAttempt(m.Attempt) {
		return fmt.Errorf("the attempt's id is not %d bytes in lower-case hex", attemptBytes)
	}
	for _, field := range []struct {
		name, text string
		max        int
	}{
		{"credential", m.Credential, 512},
		{"kind", m.Kind, 64},
		{"incarnation", m.Incarnation, 64},
	} {
		if field.text == "" || len(field.text) > field.max || !utf8.ValidString(field.text) {
			return fmt.Errorf("the %s of attempt %s must be 1 to %d bytes of UTF-8", field.name, m.Attempt, field.max)
		}
	}
	return nil
}

func isAttempt(id string) bool {
	return len(id) == 2*attemptBytes && strings.Trim(id, "0123456789abcdef") == ""
}

// encodeMark encodes m as the first part of a journal file. It fails for a time outside the years 0 to 9999.
func encodeMark(m Mark) ([]byte, error) {
	line, err := json.Marshal(header(m))
	if err != nil {
		return nil, err
	}
	data := slices.Concat([]byte(magic), line, []byte("\n"))
	sum := sha256.Sum256(data)
	return append(data, sum[:]...), nil
}

// encodeAnswer encodes a token response as the second part of a journal file. mark is the first part, which the checksum also covers.
func encodeAnswer(mark []byte, a answer) ([]byte, error) {
	line, err := json.Marshal(answerHeader{Key: a.keyID, Bytes: len(a.sealed)})
	if err != nil {
		return nil, err
	}
	data := slices.Concat(mark, line, []byte("\n"), a.sealed)
	sum := sha256.Sum256(data)
	return append(data, sum[:]...)[len(mark):], nil
}

// decodeMark decodes the first part of a file and returns its length. It accepts exactly what encodeMark produces for a valid mark. If the
// checksum matches but the content is not understood, the error wraps format.ErrVersion.
func decodeMark(data []byte) (Mark, int, error) {
	_, rest, _ := bytes.Cut(data, []byte("\n"))
	line, behind, ok := bytes.Cut(rest, []byte("\n"))
	size := len(data) - len(behind) + sha256.Size
	if !ok || len(data) < size || !checksumMatches(data[:size]) {
		return Mark{}, 0, errors.New("the mark's checksum does not match")
	}
	if err := format.CheckHead("the mark", data, magic); err != nil {
		return Mark{}, 0, err
	}
	if len(data) > maxFile {
		return Mark{}, 0, errors.New("the file is longer than the format allows")
	}
	m, err := decodeHeader(line, data[:size])
	if err != nil {
		return Mark{}, 0, format.Later("the mark", err)
	}
	return m, size, nil
}

// decodeHeader decodes the JSON line of an encoded Mark. The caller has verified the checksum.
func decodeHeader(line, part []byte) (Mark, error) {
	var h header
	if err := json.Unmarshal(line, &h); err != nil {
		return Mark{}, err
	}
	m := Mark(h)
	m.Time = m.Time.UTC()
	if err := m.check(); err != nil {
		return Mark{}, err
	}
	// A Mark has exactly one valid encoding. Encoding it again and comparing rejects unknown, missing, duplicate and differently spelled
	// fields.
	if again, err := encodeMark(m); err != nil || !bytes.Equal(again, part) {
		return Mark{}, errors.New("the header differs from what this version writes")
	}
	return m, nil
}

// decodeAnswer decodes the token response that follows the first markSize bytes of a journal file. If the checksum matches but the content
// is not understood, the error wraps format.ErrVersion.
func decodeAnswer(data []byte, markSize int) (answer, error) {
	line, rest, _ := bytes.Cut(data[markSize:], []byte("\n"))
	if len(rest) <= sha256.Size || !checksumMatches(data) {
		return answer{}, errors.New("the checksum of the stored response does not match")
	}
	const what = "the stored response"
	var h answerHeader
	if err := json.Unmarshal(line, &h); err != nil {
		return answer{}, format.Later(what, err)
	}
	a := answer{keyID: h.Key, sealed: rest[:len(rest)-sha256.Size]}
	if len(a.sealed) > MaxAnswer {
		return answer{}, format.Later(what, fmt.Sprintf("it has %d bytes", len(a.sealed)))
	}
	if again, err := encodeAnswer(data[:markSize], a); err != nil || !bytes.Equal(again, data[markSize:]) {
		return answer{}, format.Later(what, "the header differs from what this version writes")
	}
	return a, nil
}

// checksumMatches reports whether data ends in the SHA-256 of the preceding bytes. data must be at least as long as a checksum.
func checksumMatches(data []byte) bool {
	at := len(data) - sha256.Size
	want := sha256.Sum256(data[:at])
	return bytes.Equal(data[at:], want[:])
}
