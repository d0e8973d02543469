package task

import (
	"errors"
	"fmt"
	"log/slog"
	"path"
	"runtime"
	"strings"
)

// ErrPanic matches every *Panic.
var ErrPanic = errors.New("a bug in Sallyport has ended this operation: an operator can find the details in the log")

// Panic is the error of a task that has panicked. Its text is that of ErrPanic, so it may be shown to any caller.
type Panic struct {
	// Site is the innermost function of this program on the stack, such as "mcp.Parse".
	Site string
	// Reason is the message of a runtime error, and otherwise only the type of the panic's value, because a value may quote a secret.
	Reason string
	// Stack has functions and lines. It lacks the arguments that debug.Stack prints, because they may be the bytes of a key.
	Stack string
}

func (p *Panic) Error() string { return ErrPanic.Error() }

func (p *Panic) Unwrap() error { return ErrPanic }

const (
	modulePrefix = "github.com/sallyport-gateway/sallyport/"
	maxFrames    = 64
)

// newPanic must be called by Recover, while the frames that have panicked are still on the stack.
func newPanic(value any) *Panic {
	p := &Panic{Reason: fmt.Sprintf("a value of type %T", value)}
	if failure, ok := value.(runtime.Error); ok {
		p.Reason = failure.Error()
	}
	const ownFrames = 3 // runtime.Callers, newPanic and Recover
	callers := make([]uintptr, maxFrames)
	frames := runtime.CallersFrames(callers[:runtime.Callers(ownFrames, callers)])
	var stack strings.Builder
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		fmt.Fprintf(&stack, "%s\n\t%s:%d\n", frame.Function, frame.File, frame.Line)
		name, isOwn := strings.CutPrefix(frame.Function, modulePrefix)
		if p.Site == "" && isOwn && !strings.HasPrefix(name, "internal/task.") {
			p.Site = path.Base(name)
		}
	}
	p.Stack = stack.String()
	return p
}

// report uses the default logger, because a panic concerns the process, and many tasks have neither a logger nor a context.
func (p *Panic) report() {
	log := slog.Default()
	if count, isDue := RecorderOf(log).add(p); isDue {
		log.Error("a task has panicked", "site", p.Site, "reason", p.Reason, "count", count, "stack", p.Stack)
	}
}
