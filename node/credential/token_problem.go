package credential

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
)

// tokenRequestError is the failure of a request to a token endpoint. Its text goes into the audit field refusal.
type tokenRequestError struct {
	url string
	err error
}

func (e tokenRequestError) Error() string {
	if failed, ok := e.err.(*tokenclient.Error); ok {
		return describeTokenAnswer("the token endpoint "+e.url, failed)
	}
	return fmt.Sprintf("the request to the token endpoint %s failed (%v)", e.url, e.err)
}

func (e tokenRequestError) Unwrap() error { return e.err }

// describeTokenFailure words a failure to get a token for a health condition. It does not look inside other wrappers, whose words would
// be lost.
func describeTokenFailure(err error) string {
	switch e := err.(type) {
	case advisedError:
		return describeTokenFailure(e.err) + "; " + e.advice
	case *tokenclient.Error:
		return describeTokenAnswer("the token endpoint", e)
	}
	return err.Error()
}

func describeTokenAnswer(endpoint string, e *tokenclient.Error) string {
	var details []string
	if e.Status != 0 {
		details = append(details, "status "+strconv.Itoa(e.Status))
	}
	if e.Code != "" {
		details = append(details, e.Code)
	}
	if e.Description != "" {
		details = append(details, strconv.Quote(e.Description))
	}
	if e.Err != nil {
		details = append(details, e.Err.Error())
	}
	event := endpoint + " gave no usable answer"
	switch e.Outcome {
	case tokenclient.NotSent:
		event = "no request could be sent to " + endpoint
	case tokenclient.Refused:
		event = endpoint + " refused the request"
	}
	return event + " (" + strings.Join(details, ", ") + ")"
}
