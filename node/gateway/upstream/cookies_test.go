package upstream

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/transport"
)

func TestSessionCookiesAreUpdatedFromSetCookieHeaders(t *testing.T) {
	for name, test := range map[string]struct {
		header string
		lines  []string
		want   string
	}{
		"attributes":     {"", []string{"route=a; Path=/other; Domain=pod.internal; Secure; HttpOnly; SameSite=None"}, "route=a"},
		"new value":      {"route=a; zone=1", []string{"route=b; Expires=Fri, 01 Jan 2100 00:00:00 GMT"}, "route=b; zone=1"},
		"quoted":         {"", []string{`GCLB="a b"`}, `GCLB="a b"`},
		"Base64":         {"", []string{"AWSALB=a+b/c=="}, "AWSALB=a+b/c=="},
		"Max-Age=0":      {"route=a; zone=1", []string{"route=; Max-Age=0"}, "zone=1"},
		"past expiry":    {"route=a", []string{"route=; Expires=Thu, 01-Jan-1970 00:00:01 GMT"}, ""},
		"Max-Age wins":   {"", []string{"route=a; Max-Age=60; Expires=Thu, 01 Jan 1970 00:00:01 GMT"}, "route=a"},
		"removed, set":   {"route=a", []string{"route=; Max-Age=0", "route=b"}, "route=b"},
		"similar names":  {"AWSALBCORS=a", []string{"AWSALB=b"}, "AWSALBCORS=a; AWSALB=b"},
		"malformed":      {"route=a", []string{"", "=b", "no value", "x=\x00"}, "route=a"},
		"one is too big": {"", []string{"route=a", "state=" + strings.Repeat("x", maxCookieBytes)}, "route=a"},
	} {
		if got := mergeCookies(test.header, test.lines); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestManyServerCookiesDoNotEvictTheLoadBalancersCookie(t *testing.T) {
	var lines []string
	for i := range 1000 {
		lines = append(lines, fmt.Sprintf("c%d=%s", i, strings.Repeat("x", i%300)))
	}
	header := mergeCookies("", append(lines, "route=a"))
	if header = mergeCookies(header, lines[:500]); !strings.HasPrefix(header, "route=a; ") || len(header) > maxCookiesHeader {
		t.Errorf("got %d bytes: %.50s, want the route within %d bytes", len(header), header, maxCookiesHeader)
	}
}

func TestCookieCredentialIsSentBesideTheSessionsCookies(t *testing.T) {
	credential := []transport.Field{{Name: "X-Key", Value: "k"}, {Name: "Cookie", Value: "login=ours"}}
	got := withSessionCookies(credential, "route=a; login=theirs")
	if got[1].Value != "login=ours; route=a" || credential[1].Value != "login=ours" {
		t.Errorf("got %v and left %v, want the route added to a copy", got, credential)
	}
}

func FuzzCookiesStayAValidBoundedHeader(f *testing.F) {
	f.Add("route=a; Path=/\nzone=\"b c\"", "route=; Max-Age=0\nx=\r")
	f.Fuzz(func(t *testing.T, first, second string) {
		header := mergeCookies(mergeCookies("", strings.Split(first, "\n")), strings.Split(second, "\n"))
		if len(header) > maxCookiesHeader || len(splitCookies(header)) > maxCookies || !httpguts.ValidHeaderFieldValue(header) {
			t.Errorf("got the header %q, want a valid one within the limits", header)
		}
		if again := mergeCookies(header, nil); again != header {
			t.Errorf("the header %q becomes %q without a new cookie", header, again)
		}
	})
}
