//go:build interop

package interop

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"
)

const tasksExtension = "io.modelcontextprotocol/tasks"

// knowsTasks is the capability by which a client or server declares support for the tasks extension.
var knowsTasks = map[string]any{tasksExtension: struct{}{}}

// tasksServer is a minimal server for the MCP tasks extension. The conformance scenarios for tasks need one, and neither the Go SDK nor
// the conformance suite provides it.
type tasksServer struct {
	mu   sync.Mutex // mu protects the fields below.
	jobs map[string]*job
}

// job is an MCP task. It finishes after a fixed number of polls, so it does not depend on time.
type job struct {
	looks   int            // The task is reported as working for this many more polls.
	asks    map[string]any // asks holds the task's requests for input that the client has not answered yet.
	ended   string         // ended is the task's final status.
	outcome map[string]any // outcome holds the fields, such as "result", that are added to responses once the task has finished.
}

type tasksRequest struct {
	ID     json.RawMessage `json:"id"`
	Method string          `json:"method"`
	Params struct {
		Meta struct {
			Client struct {
				Extensions map[string]any `json:"extensions"`
			} `json:"io.modelcontextprotocol/clientCapabilities"`
		} `json:"_meta"`
		Name      string `json:"name"`
		Arguments struct {
			Name    string `json:"name"`
			Seconds int    `json:"seconds"`
		} `json:"arguments"`
		TaskID  string                                      `json:"taskId"`
		Answers map[string]struct{ Content map[string]any } `json:"inputResponses"`
	} `json:"params"`
}

// refusal is a JSON-RPC error.
type refusal struct {
	Code    int    `json:"code"`
	Message string `json:"message"`
	Data    any    `json:"data,omitempty"`
}

func startTasksServer(t *testing.T) (url string) {
	t.Helper()
	server := httptest.NewServer(&tasksServer{jobs: map[string]*job{}})
	t.Cleanup(server.Close)
	return server.URL
}

func (s *tasksServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var m tasksRequest
	if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	reply := map[string]any{"jsonrpc": "2.0", "id": m.ID}
	w.Header().Set("Content-Type", "application/json")
	if result, refused := s.answer(m, r.Header); refused != nil {
		reply["error"] = refused
		w.WriteHeader(http.StatusBadRequest)
	} else {
		reply["result"] = result
	}
	json.NewEncoder(w).Encode(reply)
}

func (s *tasksServer) answer(m tasksRequest, header http.Header) (map[string]any, *refusal) {
	if name := header.Get("Mcp-Name"); header.Get("Mcp-Method") != m.Method || (name != "" && name != m.Params.Name+m.Params.TaskID) {
		return nil, &refusal{Code: -32020, Message: "the header says something else"}
	}
	switch m.Method {
	case "server/discover":
		return map[string]any{
			"resultType": "complete", "ttlMs": 0, "cacheScope": "private", "supportedVersions": []era{modern},
			"capabilities": map[string]any{"tools": struct{}{}, "extensions": knowsTasks},
		}, nil
	case "tools/call":
		return s.call(m)
	case "tasks/get", "tasks/update", "tasks/cancel":
		return s.follow(m)
	}
	return nil, &refusal{Code: -32601, Message: "there is no such method"}
}

// said builds a tool result with the given text. The parameter failed sets isError.
func said(text string, failed bool) map[string]any {
	return map[string]any{"resultType": "complete", "content": []any{map[string]any{"type": "text", "text": text}}, "isError": failed}
}

// asked builds an elicitation request for each key, with which the test server asks the client for input.
func asked(keys ...string) map[string]any {
	questions := map[string]any{}
	schema := json.RawMessage(`{"type":"object","properties":{"name":{"type":"string"}}}`)
	for _, key := range keys {
		params := map[string]any{"mode": "form", "message": key + "?", "requestedSchema": schema}
		questions[key] = map[string]any{"method": "elicitation/create", "params": params}
	}
	return questions
}

func (s *tasksServer) call(m tasksRequest) (map[string]any, *refusal) {
	done := &job{ended: "completed", outcome: map[string]any{"result": said("done", false)}}
	_, declared := m.Params.Meta.Client.Extensions[tasksExtension]
	switch m.Params.Name {
	case "greet":
		return said("Hello, "+m.Params.Arguments.Name+"!", false), nil
	case "slow_compute":
		if !declared {
			return said("done", false), nil
		}
		done.looks = m.Params.Arguments.Seconds
	case "failing_job":
		done.outcome = map[string]any{"result": said("it failed", true)}
	case "protocol_error_job":
		done.ended, done.outcome = "failed", map[string]any{"error": refusal{Code: -32603, Message: "it broke"}}
	case "confirm_delete":
		done.asks = asked("confirm")
	case "multi_input":
		done.asks = asked("first", "second")
	case "test_tool_with_task":
		if m.Params.Answers == nil {
			return map[string]any{"resultType": "input_required", "inputRequests": asked("user_name"), "requestState": "asked"}, nil
		}
		done.outcome = map[string]any{"result": said(fmt.Sprint(m.Params.Answers["user_name"].Content["name"]), false)}
	default:
		return nil, &refusal{Code: -32602, Message: "there is no such tool"}
	}
	if !declared {
		return nil, undeclared
	}
	return s.begin(done), nil
}

var undeclared = &refusal{
	Code: -32021, Message: "this takes a client that knows tasks",
	Data: map[string]any{"requiredCapabilities": map[string]any{"extensions": knowsTasks}},
}

func (s *tasksServer) begin(j *job) map[string]any {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := fmt.Sprintf("t-%d", len(s.jobs)+1)
	s.jobs[id] = j
	return shown(id, "task", "working")
}

// shown returns the JSON fields that every task has.
func shown(id, resultType, status string) map[string]any {
	now := time.Now().UTC().Format(time.RFC3339)
	return map[string]any{
		"resultType": resultType, "taskId": id, "status": status,
		"createdAt": now, "lastUpdatedAt": now, "ttlMs": 60_000, "pollIntervalMs": 100,
	}
}

// follow handles the requests that refer to an existing MCP task, such as tasks/get and tasks/cancel.
func (s *tasksServer) follow(m tasksRequest) (map[string]any, *refusal) {
	if _, declared := m.Params.Meta.Client.Extensions[tasksExtension]; !declared {
		return nil, undeclared
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	j := s.jobs[m.Params.TaskID]
	switch {
	case j == nil:
		return nil, &refusal{Code: -32602, Message: "there is no such task"}
	case m.Method == "tasks/cancel":
		if j.looks > 0 || len(j.asks) > 0 {
			*j = job{ended: "cancelled"}
		}
	case m.Method == "tasks/update":
		for key := range m.Params.Answers {
			delete(j.asks, key)
		}
	default:
		return j.look(m.Params.TaskID), nil
	}
	return map[string]any{"resultType": "complete"}, nil
}

func (j *job) look(id string) map[string]any {
	if len(j.asks) > 0 {
		task := shown(id, "complete", "input_required")
		task["inputRequests"] = maps.Clone(j.asks)
		return task
	}
	if j.looks > 0 {
		j.looks--
		return shown(id, "complete", "working")
	}
	task := shown(id, "complete", j.ended)
	maps.Copy(task, j.outcome)
	return task
}
