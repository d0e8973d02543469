package bridge

import (
	"strings"
	"testing"
)

func TestLinesWrittenByPowerShellAreParsedAsMessages(t *testing.T) {
	var methods []string
	const line = `{"jsonrpc":"2.0","id":1,"method":"ping"}` + "\r\n"
	err := readLines(t.Context(), strings.NewReader("\ufeff"+line+line), func(line []byte, _ error) {
		if m, err := parseMessage(line); err == nil {
			methods = append(methods, m.Method)
		}
	})
	if got := strings.Join(methods, " "); err != nil || got != "ping ping" {
		t.Errorf("read the methods %q (err %v), want two pings", got, err)
	}
}
