package cli

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestSampleServerRefusesACRMRequestWithoutAnAPIKey(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	notes, stderr := io.Pipe()
	status := make(chan int, 1)
	go func() {
		status <- run(ctx, Build{}, []string{"sample-server", "--listen", "127.0.0.1:0"}, nil, io.Discard, stderr)
	}()
	line, _ := bufio.NewReader(notes).ReadString('\n')
	origin := strings.TrimSuffix(strings.TrimPrefix(line, "the sample server is at "), "/mcp\n")
	resp, err := http.Post(origin+"/crm", "application/json", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _ = resp.Body.Close(); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("a request without the key got status %d, want 401", resp.StatusCode)
	}
	interrupt()
	if got := <-status; got != exitDone {
		t.Errorf("the exit status is %d, want %d", got, exitDone)
	}
}
