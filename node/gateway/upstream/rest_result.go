package upstream

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// operationReply turns the response of a REST API into the reply to a tool call. The first block of its content is the response's body, if
// there is one. The last block has the status and a few headers, as JSON, so that a redaction of fields can parse every block.
func operationReply(id jsontext.Value, answer *http.Response, httpMethod string) ([]byte, error) {
	const envelopeBytes = 256
	reply := make([]byte, 0, envelopeBytes)
	reply = append(reply, `{"jsonrpc":"2.0","id":`...)
	reply = append(reply, id...)
	reply = append(reply, `,"result":{"resultType":"complete","isError":`...)
	reply = strconv.AppendBool(reply, answer.StatusCode/100 != 2)
	reply = append(reply, `,"content":[`...)
	if httpMethod != http.MethodHead { // its Content-Length describes a body that is not sent
		var err error
		reply, err = appendBody(reply, answer)
		if err != nil {
			return nil, err
		}
	}
	reply = appendTextBlock(reply, describeHead(answer))
	return append(reply, "]}}"...), nil
}

// appendBody appends the block for a response's body and a comma, or nothing if the body is empty.
func appendBody(reply []byte, answer *http.Response) ([]byte, error) {
	mediaType := strings.ToLower(mcp.MediaType(answer.Header))
	isReadable := (isTextType(mediaType) || isImageType(mediaType)) && !hasUnknownEncoding(answer)
	if !isReadable && answer.ContentLength > 0 { // a download of any size is reported without reading it
		return append(appendOmission(reply, mediaType, answer.ContentLength), ','), nil
	}
	body, err := mcp.ReadPooled(&StallReader{Body: answer.Body, begun: true}, answer.ContentLength, pipeline.MaxMessage)
	if errors.Is(err, mcp.ErrTooLarge) {
		return nil, pipeline.ErrMessageTooLarge
	}
	if err != nil {
		return nil, err
	}
	defer body.Release()
	switch data := body.Bytes; {
	case len(data) == 0:
		return reply, nil
	case isReadable && isImageType(mediaType):
		reply, err = appendImageBlock(reply, mediaType, data)
	case isReadable && isText(data):
		reply, err = appendBodyText(reply, data)
	default:
		reply = appendOmission(reply, mediaType, int64(len(data)))
	}
	return append(reply, ','), err
}

// isImageType reports whether models accept images of a media type.
func isImageType(mediaType string) bool {
	return mediaType == "image/png" || mediaType == "image/jpeg" || mediaType == "image/gif" || mediaType == "image/webp"
}

// isTextType reports whether a media type stands for text. A body without a type is judged by its bytes alone.
func isTextType(mediaType string) bool {
	kind, subtype, _ := strings.Cut(mediaType, "/")
	switch strings.TrimPrefix(subtype[strings.LastIndexByte(subtype, '+')+1:], "x-") {
	case "json", "ndjson", "jsonl", "xml", "yaml", "toml", "csv", "javascript", "graphql", "sql", "www-form-urlencoded":
		return true
	}
	return kind == "text" || mediaType == ""
}

// isText reports whether data is UTF-8. A zero byte is the sign of UTF-16, in which neither the credential nor a redaction would be found.
func isText(data []byte) bool { return utf8.Valid(data) && bytes.IndexByte(data, 0) < 0 }

func appendBodyText(reply, text []byte) ([]byte, error) {
	text = bytes.TrimPrefix(text, []byte("\uFEFF")) // with a byte order mark, a redaction would not recognize JSON
	reply, err := reserve(reply, quotedLength(text))
	if err != nil {
		return nil, err
	}
	return appendTextBlock(reply, text), nil
}

// quotedLength returns the length of text inside a JSON string.
func quotedLength(text []byte) int {
	length := len(text)
	for _, c := range text {
		switch {
		case c == '"', c == '\\', c == '\n', c == '\r', c == '\t':
			length += len(`\n`) - 1
		case c < ' ':
			length += len(`\u0001`) - 1
		}
	}
	return length
}

// reserve makes room for an encoded body and the rest of the reply. It checks the size first, because escapes can multiply a body's.
func reserve(reply []byte, encodedBytes int) ([]byte, error) {
	const restBytes = 128
	if len(reply)+encodedBytes+restBytes > pipeline.MaxMessage {
		return nil, pipeline.ErrMessageTooLarge
	}
	return slices.Grow(reply, encodedBytes+restBytes), nil
}

func appendTextBlock(reply, text []byte) []byte {
	reply = append(reply, `{"type":"text","text":`...)
	reply, _ = jsontext.AppendQuote(reply, text) // the text is valid UTF-8
	return append(reply, '}')
}

func appendImageBlock(reply []byte, mediaType string, image []byte) ([]byte, error) {
	reply, err := reserve(reply, base64.StdEncoding.EncodedLen(len(image)))
	if err != nil {
		return nil, err
	}
	reply = append(reply, `{"type":"image","mimeType":"`+mediaType+`","data":"`...)
	reply = base64.StdEncoding.AppendEncode(reply, image)
	return append(reply, `"}`...), nil
}

// appendOmission appends the block that stands for a body which is neither text nor an image.
func appendOmission(reply []byte, mediaType string, size int64) []byte {
	return appendTextBlock(reply, mcp.Object{
		{Name: "omitted", Value: mcp.Quote("the body is neither an image nor text in UTF-8")},
		{Name: "type", Value: mcp.Quote(cmp.Or(mediaType, "application/octet-stream"))},
		{Name: "bytes", Value: strconv.AppendInt(nil, size, 10)},
	}.JSON())
}

// describeHead returns the status of a response, and the headers that say where and when to go on.
func describeHead(answer *http.Response) jsontext.Value {
	head := mcp.Object{{Name: "status", Value: strconv.AppendInt(nil, int64(answer.StatusCode), 10)}}
	if links := answer.Header["Link"]; links != nil {
		head = head.Set("link", mcp.Quote(strings.Join(links, ", ")))
	}
	if location := answer.Header.Get("Location"); location != "" {
		head = head.Set("location", mcp.Quote(location))
	}
	if wait := answer.Header.Get("Retry-After"); wait != "" {
		head = head.Set("retryAfter", mcp.Quote(wait))
	}
	return head.JSON()
}
