package signin

import (
	"errors"
	"io"
	"net/url"
	"os"
	"strings"
)

// maxPaste limits a pasted line, in bytes. The rest of a longer line is dropped.
const maxPaste = 16 << 10

// Paste reads the address at which a browser ended, for a browser on another machine that cannot reach the loopback port. A read cannot
// be cancelled, so the sign-ins of one command share a Paste, one after the other. A nil Paste reads nothing.
type Paste struct {
	in      io.Reader
	notify  func(format string, args ...any)
	pending chan string // receives the result of the read in progress, or is nil; at the end of the input it stays empty
}

// NewPaste returns a Paste that reads from in and explains wrong lines through notify. It returns nil if the input belongs to another
// program. Call it before showing a link.
func NewPaste(in io.Reader, notify func(format string, args ...any)) *Paste {
	if file, ok := in.(*os.File); ok && !isFreeInput(file) {
		return nil
	}
	return &Paste{in: in, notify: notify}
}

// nextLine returns the channel on which the next line arrives. The receiver must pass that line to accept.
func (p *Paste) nextLine() <-chan string {
	if p == nil {
		return nil
	}
	if p.pending == nil {
		lines := make(chan string, 1)
		p.pending = lines
		go func() {
			if line, err := readLine(p.in); err == nil || line != "" {
				lines <- line
			}
		}()
	}
	return p.pending
}

// accept returns the authorization response in line. If there is none for this sign-in, it asks the user to try again.
func (p *Paste) accept(line, state, issuer string) (response url.Values, ok bool) {
	p.pending = nil
	if strings.TrimSpace(line) == "" {
		return nil, false
	}
	response, err := parsePaste(line, state, issuer)
	if err != nil {
		p.notify("%v", err)
	}
	return response, err == nil
}

// readLine reads single bytes, because a buffer would take input from the program that runs next.
func readLine(in io.Reader) (string, error) {
	var line []byte
	var next [1]byte
	for {
		if _, err := io.ReadFull(in, next[:]); err != nil || next[0] == '\n' {
			return string(line), err
		}
		if len(line) < maxPaste {
			line = append(line, next[0])
		}
	}
}

// parsePaste returns the parameters of a pasted address. It ignores the part before them, of which browsers hide some. Its errors never
// quote the line, which may hold a code or any other secret from the clipboard.
func parsePaste(line, state, issuer string) (url.Values, error) {
	address, _, _ := strings.Cut(strings.Trim(line, " \t\r\"'<>"), "#")
	_, parameters, _ := strings.Cut(address, "?")
	query, _ := url.ParseQuery(parameters) // a damaged parameter is left out, and found missing below
	switch {
	case query.Has("code_challenge"):
		return nil, errors.New("that is the link to open: finish the sign-in in your browser, then paste the address of the last page")
	case query.Get("code") == "" && query.Get("error") == "":
		return nil, errors.New("that is not the last page's address: paste the one from the address bar that begins with http://127.0.0.1")
	case query.Get("state") != state || query.Get("iss") != issuer:
		return nil, errors.New("that address is incomplete or from another sign-in: use the link above, and paste the last page's whole address")
	}
	return query, nil
}
