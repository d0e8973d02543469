package permit

import (
	"bytes"
	"context"
	"errors"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
)

// applyMasks masks in the request the strings that its checks want hidden. That gives the arguments a new form, which must pass the
// policies and the approvers' earlier denials too: see forms.go.
func (d *Authorized) applyMasks(ctx context.Context, credential string) error {
	masks := redaction.MaskLiterals(d.checked.Hide)
	if masks == nil {
		return nil
	}
	masked, names, err := maskRequest(masks, d.req)
	if err != nil {
		refusal := cannotMask(err)
		d.recordError(refusal)
		return refusal
	}
	if len(names) == 0 {
		return nil
	}
	d.req = masked
	d.out.Outcome.AddRedactions(names)
	if err := d.authorizeChangedForm(); err != nil {
		return err
	}
	return d.refuseIfDenied(ctx, credential)
}

func cannotMask(cause error) *check.Error {
	return &check.Error{Message: "a check hides data that cannot be masked: " + cause.Error()}
}

// maskRequest masks all the data that clientPayload shows to a check. names lists the checks that hid something.
func maskRequest(masks *redaction.Rules, req *pipeline.Request) (masked *pipeline.Request, names []string, err error) {
	m := req.Message
	if m.Kind == mcp.Response {
		masked = new(*req)
		masked.Message, names, err = maskResponse(masks, m)
		if err != nil {
			return nil, nil, err
		}
		masked.Body = buffer.Whole(masked.Message.Encode())
		return masked, names, nil
	}
	if masks.Text(m.URI) != m.URI { // a masked URI would name another resource
		return nil, nil, errors.New("the data is in the resource's URI")
	}
	params, names, err := redactParams(masks, req, m.ParamMembers())
	if err != nil {
		return nil, nil, err
	}
	if input := params.Get("inputResponses"); input != nil {
		input, inputNames, err := masks.Arguments(input)
		if err != nil {
			return nil, nil, err
		}
		params = params.Set("inputResponses", input)
		names = union(names, inputNames)
	}
	if masked, err = req.WithParams(params); err != nil {
		return nil, nil, err
	}
	masked.ArgumentsChanged = req.ArgumentsChanged || !bytes.Equal(masked.Message.Arguments, m.Arguments)
	return masked, names, nil
}

// maskResponse masks a client's response to an upstream's request.
func maskResponse(masks *redaction.Rules, m *mcp.Message) (_ *mcp.Message, names []string, err error) {
	masked := *m
	if m.Error != nil {
		masked.Error, names, err = masks.Failure(m.Error)
	} else {
		masked.Result, names, err = masks.Arguments(m.Result)
	}
	return &masked, names, err
}
