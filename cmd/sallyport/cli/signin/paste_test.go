package signin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const lastPage = "http://127.0.0.1:1/callback?code=secret&iss=gateway&state=ours"

// unreachable is a listener that never accepts the browser's redirect, so a sign-in can finish only with a pasted URL.
type unreachable struct{ net.Listener }

func (unreachable) Accept() (net.Conn, error) { return nil, net.ErrClosed }
func (unreachable) Close() error              { return nil }

func awaitPaste(t *testing.T, paste *Paste) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return awaitCode(ctx, unreachable{}, paste, "ours", "gateway")
}

func TestInvalidPastedURLPromptsAgain(t *testing.T) {
	for name, test := range map[string]struct{ line, want string }{
		"only the code":      {"secret", "not the last page's address"},
		"a very long line":   {strings.Repeat("secret", maxPaste), "not the last page's address"},
		"the first link":     {"https://gateway/authorize?code_challenge=c&state=ours", "the link to open"},
		"cut short":          {lastPage[:45], "incomplete"},
		"another state":      {"/callback?code=old-secret&iss=gateway&state=old", "another sign-in"},
		"another issuer":     {"/callback?code=old-secret&iss=other&state=ours", "another sign-in"},
		"an earlier refusal": {"/callback?error=access_denied&iss=gateway&state=old", "another sign-in"},
	} {
		t.Run(name, func(t *testing.T) {
			var said []string
			in := strings.NewReader(test.line + "\n\n" + lastPage + "\nlater")
			code, err := awaitPaste(t, NewPaste(in, func(format string, args ...any) { said = append(said, fmt.Sprintf(format, args...)) }))
			if code != "secret" || err != nil {
				t.Errorf("code = %q (err %v), want that of the second address", code, err)
			}
			if len(said) != 1 || !strings.Contains(said[0], test.want) || strings.Contains(said[0], "secret") {
				t.Errorf("messages = %q, want one with %q and without the pasted text", said, test.want)
			}
			if rest, _ := io.ReadAll(in); string(rest) != "later" {
				t.Errorf("remaining input = %q, want everything after the address", rest)
			}
		})
	}
}

func TestPastedURLToleratesQuotesWhitespaceAndAMissingScheme(t *testing.T) {
	for _, line := range []string{lastPage, " '" + lastPage + "' \r\n", lastPage + "#\n", strings.TrimPrefix(lastPage, "http://")} {
		if code, err := awaitPaste(t, NewPaste(strings.NewReader(line), t.Fatalf)); code != "secret" {
			t.Errorf("code in %q = %q (err %v), want secret", line, code, err)
		}
	}
}

func TestPastedErrorRedirectFailsTheSignIn(t *testing.T) {
	in := strings.NewReader("/callback?error=access_denied&iss=gateway&state=ours\n")
	if _, err := awaitPaste(t, NewPaste(in, t.Fatalf)); err == nil || !strings.Contains(err.Error(), "access_denied") {
		t.Errorf("error = %v, want the refusal", err)
	}
}

func TestSignInKeepsWaitingAfterStdinCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := awaitPaste(t, NewPaste(strings.NewReader(""), t.Fatalf)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("error = %v, want a wait until the deadline", err)
		}
	})
}

func TestAbandonedSignInDoesNotConsumeTheURLPastedForTheNextOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, keyboard := io.Pipe()
		paste := NewPaste(in, t.Fatalf)
		// Nothing is pasted, so the first sign-in times out. Its read of stdin stays pending, and must not swallow the next line.
		_, _ = awaitPaste(t, paste)
		go fmt.Fprintln(keyboard, lastPage)
		if code, err := awaitPaste(t, paste); code != "secret" {
			t.Errorf("code of the second sign-in = %q (err %v), want secret", code, err)
		}
	})
}

func FuzzParsePaste(f *testing.F) {
	f.Add(lastPage)
	f.Add("?error=%&state=ours#")
	f.Fuzz(func(t *testing.T, line string) {
		if query, err := parsePaste(line, "ours", "gateway"); err == nil && query.Get("state") != "ours" {
			t.Errorf("%q was accepted, want an error for its state", line)
		}
	})
}
