package filter

import (
	"fmt"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
)

// A task is a tool call whose result the client fetches later (MCP 2025-11-25, basic/utilities/tasks, and the extension
// io.modelcontextprotocol/tasks). The client gets an encrypted handle instead of the upstream's task id. The task's result is redacted by
// the rules for the tool that started it.

const metaRelatedTask = "io.modelcontextprotocol/related-task"

// TaskSession is a session at an upstream that must last as long as the tasks that begin in it.
type TaskSession interface {
	// BeginTask returns the key by which this node finds the session again.
	BeginTask(id string) (key string)
	FinishTask(id string)
}

// beginsTask reports whether a session-based (legacy) client asks for its call to run as a task. In stateless MCP the upstream
// decides instead, and Filter.Seal encrypts the task id.
func (f *Filter) beginsTask() bool {
	return !f.req.Modern && f.req.Message != nil && f.req.Message.HasTask
}

// WithUpstreamTaskIDs replaces the client's task handles in params with the upstream's ids.
func (f *Filter) WithUpstreamTaskIDs(params mcp.Object) mcp.Object {
	tasks := f.req.Tasks
	if len(tasks) == 0 {
		return params
	}
	if f.req.IsTaskRequest() {
		return params.Set("taskId", mcp.Quote(tasks[0].ID))
	}
	ids := make([]string, len(tasks))
	for i, task := range tasks {
		ids[i] = task.ID
	}
	filter := mcp.ObjectOrEmpty(f.req.Message.Filter)
	return params.SetObject("notifications", filter.Set("taskIds", mcp.Texts(ids)))
}

func (f *Filter) findTask(upstreamID string) (pipeline.Task, bool) {
	for _, task := range f.req.Tasks {
		if task.ID == upstreamID {
			return task, true
		}
	}
	return pipeline.Task{}, false
}

// taskResult filters the result of a call that begins a task, or of a request about one.
func (f *Filter) taskResult(result mcp.Object) (mcp.Object, error) {
	if !f.req.IsTaskRequest() {
		created, err := mcp.ParseObject(result.Get("task"))
		if err != nil {
			f.NoteReply(mcp.Reply{ToolError: string(result.Get("isError")) == "true"})
			return result, nil // the upstream returned the tool's result instead of creating a task
		}
		id, _ := created.Text("taskId")
		var at pipeline.Location
		if f.Session != nil {
			at = pipeline.Location{Node: f.req.Node.ID, Key: f.Session.BeginTask(id)}
		}
		handle, err := f.Sealer.SealTask(f.req, f.State.Read(), id, at)
		return result.SetObject("task", created.Set("taskId", mcp.Quote(handle))), err
	}
	task := f.req.Tasks[0]
	status, _ := result.Text("status")
	isFinished := f.req.Is("tasks/result") || status == "cancelled" || status == "failed" // a completed task has yet to be fetched
	if isFinished && f.Session != nil {
		f.Session.FinishTask(task.ID)
	}
	if f.req.Is("tasks/result") {
		return f.toolResultOfTask(task, result)
	}
	if id, _ := result.Text("taskId"); result.Get("taskId") != nil && id != task.ID {
		return nil, fmt.Errorf("%w: it describes another task", mcp.ErrReply)
	}
	return f.taskStatus(task, result)
}

func (f *Filter) toolResultOfTask(task pipeline.Task, result mcp.Object) (mcp.Object, error) {
	if meta := mcp.ObjectOrEmpty(result.Get("_meta")); meta.Get(metaRelatedTask) != nil {
		result = result.SetObject("_meta", meta.SetObject(metaRelatedTask, mcp.Object{{Name: "taskId", Value: mcp.Quote(task.Handle)}}))
	}
	result, err := f.redactTaskResult(f.taskRules(task), result)
	if err != nil || !f.hasChecks(f.taskQuery(task)) { // avoid encoding the result
		return result, err
	}
	masks, err := f.check(f.taskQuery(task), check.Payload{Result: result.JSON()})
	if err != nil {
		return nil, err
	}
	return f.redactTaskResult(masks, result)
}

// redactTaskResult returns the result unchanged if rules is nil.
func (f *Filter) redactTaskResult(rules *redaction.Rules, result mcp.Object) (mcp.Object, error) {
	if rules == nil {
		return result, nil
	}
	redacted, names, err := rules.Result(result.JSON())
	if err != nil {
		return nil, err
	}
	f.outcome.AddRedactions(names)
	return mcp.ParseObject(redacted)
}

func (f *Filter) taskQuery(task pipeline.Task) redaction.Call {
	query := f.req.RedactionQuery()
	query.Tool = task.Tool
	query.AnyTool = false
	return query
}

func (f *Filter) taskRules(task pipeline.Task) *redaction.Rules {
	if f.req.IsAggregate() {
		return nil // the redactions were already applied in the subrequest to the task's upstream
	}
	return f.Redactions.For(f.taskQuery(task))
}

// taskStatus redacts and checks a task's status, and replaces the upstream's task id in it with the handle that the client knows.
func (f *Filter) taskStatus(task pipeline.Task, status mcp.Object) (_ mcp.Object, err error) {
	if status.Get("taskId") != nil {
		status = status.Set("taskId", mcp.Quote(task.Handle))
	}
	for i, m := range status {
		if !strings.EqualFold(m.Name, "result") {
			continue
		}
		if result, wasRemoved := mcp.WithoutMetaError(mcp.ObjectOrEmpty(m.Value)); wasRemoved {
			status[i].Value = result.JSON()
		}
	}
	rules := f.taskRules(task)
	if rules == nil && !f.hasChecks(f.taskQuery(task)) {
		return status, nil
	}
	if trimmed := mcp.WithoutCaseVariants(status.JSON()); trimmed != nil {
		status, err = mcp.ParseObject(trimmed)
	}
	if rules != nil && err == nil {
		status, err = f.redactTaskStatus(rules, status)
	}
	if err != nil {
		return nil, err
	}
	masks, err := f.check(f.taskQuery(task), checkedPartOfTask(status))
	if masks == nil {
		return status, err
	}
	return f.redactTaskStatus(masks, status)
}

func (f *Filter) redactTaskStatus(rules *redaction.Rules, status mcp.Object) (redacted mcp.Object, err error) {
	var rest mcp.Object
	for _, m := range status {
		var names []string
		switch m.Name {
		case "taskId":
		case "result":
			m.Value, names, err = rules.Result(m.Value)
		case "error":
			m.Value, names, err = rules.Failure(m.Value)
		case "statusMessage":
			m.Value, names, err = redactParam(rules, "notifications/progress", mcp.Member{Name: "message", Value: m.Value})
		case "inputRequests":
			m.Value, names, err = redactInputRequests(rules, m.Value)
		case "_meta": // it has the id of a subscription
			m.Value, names, err = redactParam(rules, "notifications/tasks", m)
		default:
			rest = append(rest, m)
			continue
		}
		if err != nil {
			return nil, err
		}
		redacted = append(redacted, m)
		f.outcome.AddRedactions(names)
	}
	rest, err = f.redactTaskResult(rules, rest)
	return append(rest, redacted...), err
}

// redactParam redacts a value with the rules for one member of a notification's params.
func redactParam(rules *redaction.Rules, method string, m mcp.Member) (jsontext.Value, []string, error) {
	redacted, names, err := rules.Params(method, mcp.Object{m}.JSON())
	if err != nil {
		return nil, nil, err
	}
	params, err := mcp.ParseObject(redacted)
	return params.Get(m.Name), names, err
}

func redactInputRequests(rules *redaction.Rules, raw jsontext.Value) (_ jsontext.Value, allNames []string, err error) {
	requests, err := mcp.ParseObject(raw)
	if err != nil {
		return nil, nil, err
	}
	for i := range requests {
		request, err := mcp.ParseObject(requests[i].Value)
		if err != nil {
			return nil, nil, err
		}
		method, _ := request.Text("method")
		params, names, err := rules.Params(method, request.Get("params"))
		if err != nil {
			return nil, nil, err
		}
		requests[i].Value = mcp.InputRequest(method, params)
		allNames = append(allNames, names...)
	}
	return requests.JSON(), allNames, nil
}

// TaskNotification replaces the upstream's task ids in a notification with the client's handles. It returns nil for a task to which the
// client did not subscribe, and body unchanged if the notification names no task.
func (f *Filter) TaskNotification(m *mcp.Message, body []byte) ([]byte, error) {
	if m.Method == "notifications/tasks/status" {
		return nil, nil // drop it: the notification is optional, and clients poll for the status (MCP 2025-11-25, Task Status Notification)
	}
	if m.Method != "notifications/tasks" && len(m.TaskIDs) == 0 {
		return body, nil
	}
	params, err := mcp.ParseObject(m.Params())
	if err != nil {
		return nil, err
	}
	if m.Method == "notifications/tasks" {
		id, _ := params.Text("taskId")
		task, ok := f.findTask(id)
		if !ok {
			return nil, nil
		}
		if params, err = f.taskStatus(task, params); err != nil {
			return nil, err
		}
		return mcp.RequestBody(nil, m.Method, params.JSON()), nil
	}
	var handles []string // what remains is the acknowledgement of a subscription, which lists the accepted tasks
	for _, id := range m.TaskIDs {
		if task, ok := f.findTask(id); ok {
			handles = append(handles, task.Handle)
		}
	}
	accepted := mcp.ObjectOrEmpty(m.Filter)
	return mcp.RequestBody(nil, m.Method, params.SetObject("notifications", accepted.Set("taskIds", mcp.Texts(handles))).JSON()), nil
}
