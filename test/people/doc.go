// Package people tests who may call with which account, by comparing a node with a small model of the manual.
//
// A history is a random sequence of sign-ins, their refreshes and refusals, trades, SCIM changes, security events, revocations, edits and
// their undoing, erasures, key rotations, restarts and the passing of time. After each step the test calls with every token that the
// history has issued. If the node and the model differ, it removes steps for as long as they still do, and prints the rest.
// Histories are either long, with independent steps, or short, with the related steps of an outline.
//
// The node is a single voter that runs in virtual time, and the test uses only its HTTP routes. Days pass while the node is stopped.
// The files model*_test.go have the rules, and steps*_test.go the steps. Change a rule only together with the manual.
//
// Steps whose effect the manual leaves open are skipped, or exclude that person from the rest of the history: see person.isUnspecified.
//
// The files access*_test.go use the same node for histories of another kind: administrators give and remove access beside a pipeline, the
// upstream renames tools, and real calls must agree with each preview. PEOPLE_HISTORY does not apply to them.
//
// The files memory*_test.go keep the node under constant load for hours, and check that its heap levels off. PEOPLE_HOURS makes that run
// longer, and PEOPLE_PROFILES names a folder for a heap profile of each hour.
//
// make test runs a few long histories, and make test-long adds those of the outlines. After a change to the rules, run many:
//
//	PEOPLE_STEPS=50000 make test PACKAGES=./test/people ARGS='-run Model -v -count 1'
//
// These environment variables change a run of histories:
//
//	PEOPLE_STEPS    the number of steps in all histories of a test together, at least
//	PEOPLE_SEED     the seed of the first history, 1 unless set; each further history takes the next number
//	PEOPLE_HISTORY  a history as a failure prints it, to run instead of random ones, with the node's log
package people
