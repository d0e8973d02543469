package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// nameOrAssignment completes the arguments of set and create that follow the kind.
func nameOrAssignment(ctx context.Context, at completionPoint) (list []cobra.Completion, err error) {
	resource, _, err := cutResourceName(at.args)
	path, _, hasOperator := strings.Cut(at.prefix, "=")
	switch {
	case err != nil, resource.Name == "" && at.command.Name() == "create":
		return nil, err
	case resource.Name == "":
		return nameOfGivenKind(ctx, at)
	case !hasOperator:
		return fieldCompletions(resource.Kind, "="), nil
	}
	field, err := resource.Kind.Field(strings.TrimRight(path, "+-"))
	if field.Type == manifest.TypeBoolean {
		field.Choices = []string{"true", "false"}
	}
	return toCompletions(field.Choices, func(choice string) (string, string) { return path + "=" + choice, "" }), err
}

func fieldToUnset(_ context.Context, at completionPoint) ([]cobra.Completion, error) {
	if len(at.args) == 0 {
		return nil, nil
	}
	resource, _, err := cutResourceName(at.args)
	if err != nil {
		return nil, err
	}
	return fieldCompletions(resource.Kind, ""), nil
}

// fieldCompletions ends each path with an operator, or before the key of a map. A list gets +=, which keeps the items that it has.
func fieldCompletions(k manifest.Kind, operator string) []cobra.Completion {
	return slices.Compact(toCompletions(k.Fields(), func(f manifest.Field) (string, string) {
		switch start, _, isInMap := strings.Cut(f.Path, manifest.AnyKey); {
		case isInMap:
			return start, ""
		case operator != "" && f.IsList:
			return f.Path + string(manifest.Add), f.Description
		case operator != "" && f.Type == manifest.TypeSecret:
			return f.Path + ".valueFrom.env=", f.Description
		}
		return f.Path + operator, f.Description
	}))
}
