package main

import (
	"net/url"
	"testing"
	"time"
)

func TestPagesThatDifferOnlyInNamesAreOfOneKind(t *testing.T) {
	for address, want := range map[string]string{
		"/console/":                                   "/console/",
		"/console/agents/show?name=agent-0001":        "/console/agents/show?name",
		"/console/access?of=groups&search=&back=list": "/console/access?of=groups",
		"/connect/server-0005":                        "/connect/*",
	} {
		u, err := url.Parse(address)
		if got := kindOfPage(u); err != nil || got != want {
			t.Errorf("the kind of %s is %s (err %v), want %s", address, got, err, want)
		}
	}
}

func TestScaleTableComparesTheMediansOfOperationsThatBothSizesHave(t *testing.T) {
	small := operationCosts{"list": {{time.Millisecond, 1000}}, "get": {{time.Millisecond, 0}}}
	large := operationCosts{
		"list": {{time.Second, 9000}, {28 * time.Millisecond, 9000}, {time.Millisecond, 9000}},
		"get":  {{time.Millisecond, 0}}, "next page": {{time.Minute, 1}},
	}
	rows := scaleTable("shape", small, large).Rows
	if len(rows) != 2 || rows[0][0] != "list" || rows[0][3] != "28.00x" || rows[0][5] != "9.00x" {
		t.Errorf("got %q, want first list with 28 times the CPU for 9 times the output, and then get", rows)
	}
}
