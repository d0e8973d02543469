package repo

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// contained lists the folders whose code handles untrusted input for many callers. Their goroutines must recover from panics, so that one
// bad request cannot crash the process.
var contained = []string{
	"api", "node", "cluster", "transport", "cmd/sallyport/host", "internal/health", "internal/restapi",
	"internal/keyformat", "internal/textscan", "internal/workloadclaim",
}

// raftsOwn lists the path prefixes of the Raft code. Its goroutines need not recover from panics, because the node must stop after one.
var raftsOwn = []string{"cluster/raft_", "cluster/raftnet/", "cluster/storage/"}

// replacements maps each API that runs goroutines without recovering from panics to its safe replacement in internal/task.
var replacements = map[string]string{
	"time.AfterFunc":       "task.AfterFunc",
	"context.AfterFunc":    "task.AfterDone",
	"sync.WaitGroup":       "task.WaitGroup or task.Background",
	"errgroup.Group":       "task.ErrGroup",
	"errgroup.WithContext": "task.ErrGroup",
	"singleflight.Group":   "task.Flights",
}

// uncontainedPanics reports the places in a file where a panic would crash the process, or would leave a mutex locked.
func uncontainedPanics(positions *token.FileSet, name string, file *ast.File) (found []string) {
	isContained := slices.ContainsFunc(contained, func(folder string) bool { return within(name, folder) }) &&
		!slices.ContainsFunc(raftsOwn, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	if !isContained || strings.HasSuffix(name, "_test.go") {
		return nil
	}
	report := func(at ast.Node, format string, args ...any) {
		found = append(found, fmt.Sprintf("%s:%d: ", name, positions.Position(at.Pos()).Line)+fmt.Sprintf(format, args...))
	}
	checkLocks := func(statements []ast.Stmt) {
		for _, call := range callsUnderBareLocks(statements) {
			report(call, "a panic in %s would leave a lock held: defer the Unlock, or use task.Locked", types.ExprString(call.Fun))
		}
	}
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.GoStmt:
			report(node, "a panic in a bare go statement would end the process: use task.Go")
		case *ast.SelectorExpr:
			if form, ok := replacements[types.ExprString(node)]; ok {
				report(node, "a panic under %s would end the process: use %s", types.ExprString(node), form)
			}
		case *ast.BlockStmt:
			checkLocks(node.List)
		case *ast.CaseClause:
			checkLocks(node.Body)
		case *ast.CommClause:
			checkLocks(node.Body)
		}
	}
	return found
}

// callsUnderBareLocks returns the non-trivial calls between a Lock and an Unlock that is not deferred. A panic in such
// a call would leave the mutex locked.
func callsUnderBareLocks(statements []ast.Stmt) (calls []*ast.CallExpr) {
	for i, statement := range statements {
		mutex, isLock := strings.CutSuffix(calledBy(statement), "Lock")
		if !isLock {
			continue
		}
		rest := statements[i+1:]
		end := slices.IndexFunc(rest, func(s ast.Stmt) bool { return calledBy(s) == mutex+"Unlock" })
		if end < 0 || slices.ContainsFunc(rest[:end], func(s ast.Stmt) bool { return deferredBy(s) == mutex+"Unlock" }) {
			continue
		}
		for node := range ast.Preorder(&ast.BlockStmt{List: rest[:end]}) {
			if call, ok := node.(*ast.CallExpr); ok && !isTrivial(types.ExprString(call.Fun)) {
				calls = append(calls, call)
			}
		}
	}
	return calls
}

func calledBy(statement ast.Stmt) string {
	if expression, ok := statement.(*ast.ExprStmt); ok {
		if call, ok := expression.X.(*ast.CallExpr); ok {
			return types.ExprString(call.Fun)
		}
	}
	return ""
}

func deferredBy(statement ast.Stmt) string {
	if deferred, ok := statement.(*ast.DeferStmt); ok {
		return types.ExprString(deferred.Call.Fun)
	}
	return ""
}

// isTrivial reports whether a function is assumed not to panic, and so may be called while a mutex has no deferred Unlock. That covers
// built-ins, the packages time, maps and slices, and some methods of atomics and mutexes.
func isTrivial(function string) bool {
	qualifier, _, _ := strings.Cut(function, ".")
	method := function[strings.LastIndex(function, ".")+1:]
	return types.Universe.Lookup(function) != nil || slices.Contains([]string{"time", "maps", "slices"}, qualifier) ||
		slices.Contains([]string{"Load", "Store", "Unlock", "RUnlock"}, method)
}

func TestLayoutCheckDetectsCodeWhereAPanicWouldCrashTheNodeOrLeakALock(t *testing.T) {
	tests := map[string]struct{ file, body, want string }{
		"go statement":         {"node/a.go", "go f()", "use task.Go"},
		"timer":                {"transport/a.go", "time.AfterFunc(0, f)", "use task.AfterFunc"},
		"wait group":           {"cluster/a.go", "var g sync.WaitGroup", "use task.WaitGroup"},
		"call under a lock":    {"node/a.go", "mu.Lock(); f(); mu.Unlock()", "a panic in f would leave a lock held"},
		"call under an RLock":  {"node/a.go", "switch { default: mu.RLock(); if ok { x.f() }; mu.RUnlock() }", "a panic in x.f"},
		"deferred unlock":      {"node/a.go", "mu.Lock(); defer mu.Unlock(); f(); mu.Unlock(); mu.Lock()", ""},
		"trivial under a lock": {"node/a.go", "mu.Lock(); delete(m, k); at = time.Now(); mu.Unlock(); f()", ""},
		"test":                 {"node/a_test.go", "go f()", ""},
		"Raft":                 {"cluster/raft_runner.go", "go f()", ""},
		"command":              {"cmd/sallyport/cli/a.go", "go f()", ""},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			positions := token.NewFileSet()
			file, err := parser.ParseFile(positions, test.file, "package p\nfunc f() { "+test.body+" }", 0)
			if err != nil {
				t.Fatal(err)
			}
			found := strings.Join(uncontainedPanics(positions, test.file, file), "\n")
			if (found == "") != (test.want == "") || !strings.Contains(found, test.want) {
				t.Errorf("found %q, want %q", found, test.want)
			}
		})
	}
}
