//go:build unix

package host

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// TestMain lets the test binary act as a stdio server, and as a host that a test can kill.
func TestMain(m *testing.M) {
	LaunchIfAsked()
	switch role := os.Getenv("TEST_ROLE"); role {
	case "":
		os.Exit(m.Run())
	case "host":
		runHostUntilKilled(os.Args[1])
	case "sleep":
		signal.Ignore(syscall.SIGTERM)
		time.Sleep(time.Minute)
	case "silent":
		_, _ = bufio.NewReader(os.Stdin).ReadString(0)
	case "broken":
		os.Exit(3)
	default:
		runServer(role == "modern")
	}
}

// runServer runs the fake stdio MCP server for these tests. It treats tool names as commands. For example, "pid" returns its process id,
// and "env KEY" returns the environment variable KEY.
func runServer(isModern bool) {
	send := func(body []byte) { fmt.Printf("%s\n", body) }
	reply := func(id jsontext.Value, text string) {
		send(mcp.ResultBody(id, mcp.Object{{Name: "text", Value: mcp.Quote(text)}}.JSON()))
	}
	var waiting, asking, listening jsontext.Value
	var declared, roots, level string
	cancelled := 0
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		m, err := mcp.Parse([]byte(in.Text()))
		if err != nil {
			os.Exit(4)
		}
		switch tool, argument, _ := strings.Cut(m.Name, " "); {
		case m.Kind == mcp.Response && string(m.ID) == `"roots"`:
			roots = string(m.Result) + string(m.Error)
		case m.Method == "notifications/initialized" && strings.Contains(declared, "roots"):
			send(mcp.RequestBody(jsontext.Value(`"roots"`), "roots/list", nil))
		case m.Kind == mcp.Response:
			reply(asking, string(m.Result)+string(m.Error))
		case m.Method == methodCancelled && mcp.SameID(m.CancelID, waiting):
			cancelled++
		case m.Kind == mcp.Notification:
		case m.Method == "initialize" && isModern:
			send(mcp.ErrorBody(m.ID, mcp.CodeUnsupportedVersion, "use 2026-07-28", nil))
		case m.Method == "initialize" && os.Getenv("INITIALIZE_RESULT") != "":
			send(mcp.ResultBody(m.ID, jsontext.Value(os.Getenv("INITIALIZE_RESULT"))))
		case m.Method == "initialize":
			declared = string(m.Params())
			send(mcp.ResultBody(m.ID, jsontext.Value(`{"protocolVersion":"2025-06-18","capabilities":{"tools":{}}}`)))
		case m.Method == methodListen:
			listening = m.ID
			send(mcp.Acknowledgement(m.ID, nil))
		case tool == "changed":
			send(mcp.ListsChanged(listening, []string{"tools"})[0])
			reply(m.ID, "")
		case m.Method == "logging/setLevel":
			level = m.Level
		case m.Method == "tools/list":
			notes, _ := os.ReadFile(os.ExpandEnv("$HOME/notes"))
			reply(m.ID, fmt.Sprintf("list for %s with notes (%s) and %s", os.Getenv("KEY"), notes, m.Meta.ClientCapabilities))
		case tool == "level":
			reply(m.ID, level)
		case tool == "roots":
			reply(m.ID, roots)
		case tool == "sh":
			out, _ := exec.Command("/bin/sh", "-c", argument).CombinedOutput()
			reply(m.ID, strings.TrimSpace(string(out)))
		case tool == "dial":
			_, err := net.Dial("unix", argument)
			reply(m.ID, fmt.Sprint(err))
		case tool == "env":
			reply(m.ID, os.Getenv(argument))
		case tool == "declared":
			reply(m.ID, declared)
		case tool == "cancelled":
			reply(m.ID, fmt.Sprint(cancelled))
		case tool == "wait" || tool == "hang":
			waiting = m.ID
			send(mcp.RequestBody(nil, "notifications/progress", mcp.Object{{Name: "progressToken", Value: m.Meta.ProgressToken}}.JSON()))
			if tool == "hang" {
				time.Sleep(time.Minute)
			}
		case tool == "ask":
			asking = m.ID
			send(mcp.RequestBody(jsontext.Value(`"q"`), argument, jsontext.Value("{}")))
		case tool == "notify":
			send(mcp.RequestBody(nil, argument, jsontext.Value(`{"uri":"file:///a"}`)))
			reply(m.ID, "")
		case tool == "spawn":
			descendant := exec.Command(os.Args[0])
			descendant.Env = []string{"TEST_ROLE=sleep"}
			descendant.Stdout, _ = os.OpenFile(argument, os.O_WRONLY, 0)
			reply(m.ID, fmt.Sprint(descendant.Start()))
			_ = descendant.Stdout.(*os.File).Close()
		case tool == "leak":
			fmt.Fprintf(os.Stderr, "the key is %s, or %q\n", os.Getenv("KEY"), os.Getenv("KEY"))
			reply(m.ID, "")
		case tool == "crash":
			os.Exit(3)
		case tool == "garbage":
			fmt.Println("Listening on stdio")
			reply(m.ID, "survived")
		case tool == "long":
			fmt.Print(strings.Repeat("x", maxMessage+1))
		case tool == "flood":
			for range 1000 {
				fmt.Print(strings.Repeat("\n", floodBurst))
			}
		default:
			reply(m.ID, fmt.Sprint(os.Getpid()))
		}
	}
}
