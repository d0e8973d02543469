package format

import (
	"errors"
	"testing"
)

func TestHeaderCheckAcceptsOnlyTheCurrentFormatVersion(t *testing.T) {
	for data, want := range map[string]string{
		"sallyport thing 9\nmore": "",
		"sallyport thing 10\nmore": "x was written by a later version of sallyport (format 10; this version knows 9): " +
			"use that version or a later one",
		"sallyport thing 100\n": "x was written by a later version of sallyport (format 100; this version knows 9): " +
			"use that version or a later one",
		"sallyport thing 8\n":        "x was written by an earlier version of sallyport (format 8; this version knows 9): use that version",
		"":                           `x does not begin with "sallyport thing "`,
		"sallyport thing":            `x does not begin with "sallyport thing "`,
		"sallyport thing 9":          `x does not begin with "sallyport thing "`,
		"sallyport thing \n":         `x does not begin with "sallyport thing "`,
		"sallyport thing +10\n":      `x does not begin with "sallyport thing "`,
		"sallyport thing 010\n":      `x does not begin with "sallyport thing "`,
		"sallyport thing 99999999\n": `x does not begin with "sallyport thing "`,
		"sallyport thinG 10\n":       `x does not begin with "sallyport thing "`,
	} {
		err := CheckHead("x", []byte(data), "sallyport thing 9\n")
		if got := text(err); got != want {
			t.Errorf("%q: %s, want %s", data, got, want)
		}
		if of := want != "" && want[:5] == "x was"; errors.Is(err, ErrVersion) != of {
			t.Errorf("%q: refused as another version = %t, want %t", data, !of, of)
		}
	}
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
