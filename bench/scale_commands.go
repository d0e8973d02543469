package main

import (
	"context"
	"errors"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/bench/staff"
)

// estateCommands returns the commands whose cost can depend on the configuration. Together they leave it as it was.
func estateCommands() []string {
	commands := []string{
		"access export", "access matrix", "access matrix --by group", "access matrix --by user",
		"access give server-0000/t1 --agent agent-0005", "access remove server-0000/t1 --agent agent-0005",
		"access give server-0000 --group GROUP --until 14d", "access remove server-0000 --group GROUP",
		"access give server-0000 --agent agent-0001 --claim ref=refs/heads/main", "access remove server-0000 --agent agent-0001",
		"access restrict server-0000/t8 --unless amount.max=10 --dry-run",
		"access restrict server-0000 --after server-0008 --within 1h --dry-run",
		"tool off server-0000/t3", "tool on server-0000/t3", "tool list --all", "tool list server-0000",
		"create agent extra", "set agent extra roles=role-0000", "delete agent extra",
		"set server server-0000 limits.perMinute=6000", "diff -f FILE", "apply -f FILE --dry-run", "apply -f FILE",
		"validate -f FILE", "get all -o yaml", "get users", "get groups", "history", "doctor --fail-on failing",
		"describe user USER", "describe group GROUP", "describe tool server-0000/t1", "describe agent agent-0004",
		"policy check --agent agent-0000 --tool server-0000/t1", "policy schema",
		"tools --token-file TOKEN", "call server-0000/t1 --token-file TOKEN", "whoami --token-file TOKEN",
		"token issue --agent agent-0005", "token list", "credential list", "approval list", "keys status", "node list", "node status",
		"audit search", "audit search --agent agent-0004", "usage", "usage --by group,server", "usage --unused",
		"node token create --role edge", "node token list", "backup save FILE.tar.gz", "backup inspect FILE.tar.gz",
		"revoke agent agent-0005 --wait", "admit agent agent-0005", "revoke user COLLEAGUE --wait", "admit user COLLEAGUE",
		"revoke server server-0001 --wait", "admit server server-0001",
	}
	for _, k := range manifest.Kinds() {
		commands = append(commands, "get "+k.Plural(), "describe "+strings.ToLower(string(k))+" "+exampleOf(k))
	}
	return commands
}

// measureLastCommands measures the commands after which the estate is no longer the same. The writes that each one leaves to the
// background count too.
func (r estateRun) measureLastCommands(ctx context.Context) error {
	for _, command := range []string{
		"keys rotate control", // the edge's departure has started a rotation of the data keys, which may still be under way
		"revoke everything --wait", "admit everything", "backup restore FILE.tar.gz --yes",
	} {
		if err := r.measure(command, func() (operationCost, error) { return r.runUntilLastWrite(ctx, command) }); err != nil {
			return err
		}
	}
	return nil
}

func (r estateRun) runUntilLastWrite(ctx context.Context, command string) (operationCost, error) {
	cost, err := r.runCommand(ctx, command)
	return cost, errors.Join(err, r.awaitLastWrite(ctx))
}

func (r estateRun) measureCommands(ctx context.Context) error {
	for _, command := range estateCommands() {
		if err := r.measure(command, func() (operationCost, error) { return r.runCommand(ctx, command) }); err != nil {
			return err
		}
	}
	return nil
}

// runCommand runs a command, with values for its words in capitals.
func (r estateRun) runCommand(ctx context.Context, command string) (operationCost, error) {
	values := strings.NewReplacer(
		"FILE", r.File, "TOKEN", r.TokenFile, "USER", staff.Number(0).UserID(), "COLLEAGUE", staff.Number(1).UserID(), "GROUP", exampleGroup(),
	)
	args := strings.Fields(command)
	for i, arg := range args {
		args[i] = values.Replace(arg)
	}
	cost, err := r.Command(ctx, args...)
	return operationCost{cost.CPU, len(cost.Output)}, err
}
