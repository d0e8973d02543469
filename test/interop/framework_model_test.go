//go:build interop

package interop

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// stubModel fakes OpenAI's Chat Completions API. Each agent run has a unique prompt, by which the stub routes a request to the test that
// started the run. That test supplies the reply.
type stubModel struct {
	url string

	mu    sync.Mutex // protects turns
	turns map[string]chan modelTurn
}

// modelTurn is one request to the model.
type modelTurn struct {
	Messages []struct {
		Role    string       `json:"role"`
		Content modelContent `json:"content"`
	} `json:"messages"`
	Tools []struct {
		Function modelTool `json:"function"`
	} `json:"tools"`

	// The test sends the model's response on the channel reply, as an assistant message in JSON.
	reply chan string
}

type modelTool struct {
	Name       string `json:"name"`
	Parameters struct {
		Type       string                     `json:"type"`
		Properties map[string]json.RawMessage `json:"properties"`
	} `json:"parameters"`
}

var modelToolName = regexp.MustCompile(`^[a-zA-Z0-9_-]{1,64}$`)

// isAccepted reports whether OpenAI's API would accept the tool's definition. One invalid tool makes that API refuse the whole request.
func (tool modelTool) isAccepted() bool {
	return modelToolName.MatchString(tool.Name) && tool.Parameters.Type == "object" && tool.Parameters.Properties != nil
}

// modelContent is the text of a message, which frameworks send as a string or in parts.
type modelContent string

func (c *modelContent) UnmarshalJSON(data []byte) error {
	var parts []struct {
		Text modelContent `json:"text"`
	}
	if json.Unmarshal(data, &parts) != nil {
		return json.Unmarshal(data, (*string)(c))
	}
	for _, part := range parts {
		*c += part.Text
	}
	return nil
}

func startStubModel(t *testing.T) *stubModel {
	m := &stubModel{turns: map[string]chan modelTurn{}}
	server := httptest.NewServer(m)
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	m.url = server.URL
	return m
}

// newPrompt returns a unique prompt for an agent's run, and the channel that receives the model requests which contain that prompt.
func (m *stubModel) newPrompt() (prompt string, turns chan modelTurn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	prompt = rand.Text()
	m.turns[prompt] = make(chan modelTurn)
	return prompt, m.turns[prompt]
}

func (m *stubModel) findRun(turn modelTurn) chan modelTurn {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, message := range turn.Messages {
		if message.Role == "user" {
			return m.turns[string(message.Content)]
		}
	}
	return nil
}

const completion = `{"id":%q,"object":"chat.completion","created":1,"model":"stub","choices":[{"index":0,"message":%s,"finish_reason":%q}],
	"usage":{"prompt_tokens":1,"completion_tokens":1,"total_tokens":2}}`

func (m *stubModel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	turn := modelTurn{reply: make(chan string, 1)}
	// The whole body is read first, because only then does net/http cancel the request's context when the client disconnects.
	body, err := io.ReadAll(r.Body)
	if err == nil {
		err = json.Unmarshal(body, &turn)
	}
	turns := m.findRun(turn)
	if err != nil || turns == nil {
		http.Error(w, fmt.Sprintf("the request belongs to no run (err %v): %s", err, body), http.StatusBadRequest)
		return
	}
	for _, tool := range turn.Tools {
		if !tool.Function.isAccepted() {
			http.Error(w, fmt.Sprintf("invalid name or schema of the function %+v", tool.Function), http.StatusBadRequest)
			return
		}
	}
	select {
	case turns <- turn:
	case <-r.Context().Done():
		return
	}
	select {
	case message := <-turn.reply:
		reason := "stop"
		if strings.Contains(message, `"tool_calls"`) {
			reason = "tool_calls"
		}
		w.Header().Set("Content-Type", "application/json")
		// A write error is ignored, because the test fails anyway if the framework does not receive this reply.
		_, _ = fmt.Fprintf(w, completion, rand.Text(), message, reason)
	case <-r.Context().Done():
	}
}
