package deploy

import (
	"slices"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
)

// access describes a request that RBAC allows or denies. The namespace is empty for cluster-scoped resources.
type access struct{ verb, group, resource, namespace, name string }

// allowed reports whether the RBAC roles and bindings in the rendered chart let a service account make the given request.
func allowed(m manifest, account string, a access) bool {
	subject := rbacv1.Subject{Kind: rbacv1.ServiceAccountKind, Name: account, Namespace: namespace}
	var rules []rbacv1.PolicyRule
	bind := func(subjects []rbacv1.Subject, ref rbacv1.RoleRef) {
		if !slices.Contains(subjects, subject) {
			return
		}
		if role := named[*rbacv1.Role](m, ref.Name); role != nil && ref.Kind == "Role" && role.Namespace == a.namespace {
			rules = append(rules, role.Rules...)
		}
		if role := named[*rbacv1.ClusterRole](m, ref.Name); role != nil && ref.Kind == "ClusterRole" {
			rules = append(rules, role.Rules...)
		}
	}
	for _, binding := range all[*rbacv1.ClusterRoleBinding](m) {
		bind(binding.Subjects, binding.RoleRef)
	}
	for _, binding := range all[*rbacv1.RoleBinding](m) {
		if binding.Namespace == a.namespace {
			bind(binding.Subjects, binding.RoleRef)
		}
	}
	covers := func(list []string, value string) bool {
		return slices.Contains(list, value) || slices.Contains(list, "*")
	}
	return slices.ContainsFunc(rules, func(rule rbacv1.PolicyRule) bool {
		return covers(rule.Verbs, a.verb) && covers(rule.APIGroups, a.group) && covers(rule.Resources, a.resource) &&
			(len(rule.ResourceNames) == 0 || slices.Contains(rule.ResourceNames, a.name))
	})
}

func TestRBACGrantsOnlyWhatNodesNeed(t *testing.T) {
	m, err := render("sallyport")
	check(t, err)
	for a, want := range map[access][]string{
		{"create", "authentication.k8s.io", "tokenreviews", "", ""}: {"sallyport-voter"},
		{"get", "", "configmaps", namespace, "sallyport-ca"}:        {"sallyport-voter", "sallyport-edge"},
		{"patch", "", "configmaps", namespace, "sallyport-ca"}:      {"sallyport-voter"},
		{"patch", "", "configmaps", namespace, "kube-root-ca.crt"}:  nil,
		{"get", "", "configmaps", "other", "sallyport-ca"}:          nil,
		{"get", "", "secrets", namespace, "sallyport-ca"}:           nil,
	} {
		accounts := []string{"sallyport-voter", "sallyport-edge", "default"}
		if got := slices.DeleteFunc(accounts, func(account string) bool { return !allowed(m, account, a) }); !slices.Equal(got, want) {
			t.Errorf("%v is allowed to %v, want %v", a, got, want)
		}
	}
}
