package convert

import (
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
)

// fill gives every field below v a value of its own, so that a conversion that drops or swaps fields changes the JSON.
func fill(t *testing.T, v reflect.Value, counter *int) {
	*counter++
	switch v.Kind() {
	case reflect.String:
		v.SetString(strconv.Itoa(*counter))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int:
		v.SetInt(int64(*counter))
	case reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(*counter))
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"name": strconv.Itoa(*counter)}))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0), counter)
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(time.Unix(int64(*counter), 0)))
			return
		}
		for i := range v.NumField() {
			fill(t, v.Field(i), counter)
		}
	default:
		t.Fatalf("the test cannot fill a %s", v.Type())
	}
}

func assertSameJSON[From, To any](t *testing.T, convert func(From) To) {
	t.Helper()
	var empty, full From
	fill(t, reflect.ValueOf(&full).Elem(), new(0))
	for _, original := range []From{empty, full} {
		want, _ := json.Marshal(original)
		if got, err := json.Marshal(convert(original)); err != nil || string(got) != string(want) {
			t.Errorf("the copy of %T is\n%s, %v, want\n%s", original, got, err, want)
		}
	}
}

func TestCopiedTypesKeepEveryField(t *testing.T) {
	assertSameJSON(t, BackupMeta)
	assertSameJSON(t, Approval)
	assertSameJSON(t, Survival)
	assertSameJSON(t, Unconfirmed)
	assertSameJSON(t, func(n usage.Names) wire.UsageFilter { return wire.UsageFilter(n) })
}

func TestCopiedConstantsAreEqual(t *testing.T) {
	for _, c := range []struct{ copied, original string }{
		{string(wire.RoleTeam), admins.RoleTeam},
		{wire.PathConfirm, admins.PathConfirm},
		{wire.PathConsoleCallback, admins.PathConsoleCallback},
		{wire.ConsoleCookie, admins.ConsoleCookie},
		{wire.ConsoleTokenName, admins.ConsoleTokenName},
		{wire.AdminAudiencePath, identity.AdminAudiencePath},
		{wire.PartKeys, string(issuer.PartKeys)},
		{wire.RevocationCommitted, revocation.StateCommitted},
		{wire.RevocationSuperseded, revocation.StateSuperseded},
	} {
		if c.copied != c.original {
			t.Errorf("package wire has %q, want %q", c.copied, c.original)
		}
	}
	var periods []string
	for _, p := range usage.QueryPeriods() {
		periods = append(periods, p.Name)
	}
	if got := wire.UsagePeriods(); !slices.Equal(got, periods) {
		t.Errorf("package wire has the periods %q, want %q", got, periods)
	}
}

func TestCopiedMethodsAgree(t *testing.T) {
	for _, s := range []approval.Status{
		approval.Pending, approval.Approved, approval.Denied, approval.Used, approval.Withdrawn, approval.Void, approval.Expired,
	} {
		if got := wire.ApprovalStatus(s).IsOpen(); got != s.IsOpen() {
			t.Errorf("in package wire, IsOpen of %s = %t", s, got)
		}
	}
	for _, m := range []backup.Meta{
		{Format: backup.FormatOneKey, Node: "a", KEK: "1f"},
		{Format: backup.FormatAllVoters, Node: "a", KEK: "1f", Voters: []backup.VoterKey{{Node: "a", KEK: "1f"}, {Node: "b", KEK: "2e"}}},
	} {
		if got := new(BackupMeta(m)).DescribeKeys(); got != m.DescribeKeys() {
			t.Errorf("in package wire, the keys of format %d are %q, want %q", m.Format, got, m.DescribeKeys())
		}
	}
}
