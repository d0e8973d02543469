package mcp

import (
	"bytes"
	"cmp"
	"slices"
	"testing"
)

func TestParsedAndStreamedResultsGetTheSamePrivateScope(t *testing.T) {
	for _, test := range []struct {
		result      string
		isCacheable bool
		want        string // empty if the result is unchanged
	}{
		{`{"cacheScope":"public","a":1}`, false, `{"cacheScope":"private","a":1}`},
		{`{"ttlMs":5,"cacheScope":"pub\u006cic"}`, true, `{"ttlMs":5,"cacheScope":"private"}`},
		{`{"cacheScope":null,"ttlMs":5}`, true, `{"cacheScope":"private","ttlMs":5}`},
		{`{"ttlMs":5,"a":"}","_meta":{"b":{}}}`, true, `{"ttlMs":5,"a":"}","_meta":{"b":{}},"cacheScope":"private"}`},
		{`{"ttlMs":5}`, false, ""},
		{`{"content":[{"cacheScope":"public"}],"structuredContent":{"cacheScope":"public"}}`, false, ""},
		{`{"cacheScope":{"cacheScope":"public"},"a":1}`, false, ""},
	} {
		want := cmp.Or(test.want, test.result)
		if got := PrivateResult(ObjectOrEmpty([]byte(test.result)), test.isCacheable).JSON(); string(got) != want {
			t.Errorf("PrivateResult(%s) = %s, want %s", test.result, got, want)
		}
		id := []byte("7")
		for _, size := range []int{1, 3, 1 << 10} {
			var out bytes.Buffer
			var c ReplyCopier
			c.Start(&out, RequestIDs{id, id}, stateSealer{})
			c.IsCacheable = test.isCacheable
			for chunk := range slices.Chunk(ResultBody(id, []byte(test.result)), size) {
				if _, err := c.Write(chunk); err != nil {
					t.Fatalf("copy %s: %v", test.result, err)
				}
			}
			if err := c.Close(); err != nil || !bytes.Equal(out.Bytes(), ResultBody(id, []byte(want))) {
				t.Errorf("in chunks of %d, %s was copied as %s (err %v), want the result %s", size, test.result, &out, err, want)
			}
		}
	}
}
