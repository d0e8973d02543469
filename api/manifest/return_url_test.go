package manifest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func agentReturningTo(address string) *Agent {
	return AgentOf(&raftfsm.Agent{Name: "Chat", ReturnURL: address})
}

func TestAgentsReturnURLIsRefusedIfInsecureOrMalformed(t *testing.T) {
	for address, want := range map[string]string{
		"https://chat.example/back?tab=accounts": "",
		"http://127.0.0.1:3000":                  "",
		"http://chat.example/back":               "use https",
		"javascript://chat.example/%0Aalert(1)":  "use https",
		"//chat.example":                         "use https",
		"/back":                                  "not a URL with a host",
		"https://chat.example@other.example":     "user name",
		"https://chat.example/#back":             "fragment",
		"https://chat.example/a b":               "percent-encode",
		"https://chät.example/":                  "Punycode",
		"https://chat.example/?upstream=crm":     "the gateway adds",
	} {
		got := agentReturningTo(address).Validate()
		if (len(got) == 0) != (want == "") || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("%s has the problems %v, want %q", address, got, want)
		}
	}
}

func TestReturnURLIsNotSentToOlderNodes(t *testing.T) {
	record := agentReturningTo("https://chat.example/back").Record()
	if got := raftfsm.LevelOf(&raftfsm.PutAgent{Agent: record}); got != 12 {
		t.Errorf("an agent with a returnURL has level %d, want 12", got)
	}
}
