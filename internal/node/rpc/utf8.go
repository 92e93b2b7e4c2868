package rpc

import (
	"context"
	"fmt"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Strings in a protobuf message must be valid UTF-8, otherwise the whole message cannot be sent. File names need
// not be, and errors contain them.

// validUTF8Interceptor makes the strings of every unary response valid UTF-8.
func validUTF8Interceptor(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	response, err := handle(ctx, request)
	if message, ok := response.(proto.Message); ok && err == nil {
		sanitizeMessage(message.ProtoReflect())
	}
	return response, err
}

// sanitizeMessage makes every string of a message valid UTF-8, including those in nested messages.
func sanitizeMessage(message protoreflect.Message) {
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.IsMap(): // counters, whose names are constants
		case field.IsList() && field.Message() != nil:
			for i := range value.List().Len() {
				sanitizeMessage(value.List().Get(i).Message())
			}
		case field.IsList():
		case field.Message() != nil:
			sanitizeMessage(value.Message())
		case field.Kind() == protoreflect.StringKind && !utf8.ValidString(value.String()):
			message.Set(field, protoreflect.ValueOfString(validUTF8(value.String())))
		}
		return true
	})
}

// sanitizeError makes the message of an error response valid UTF-8. It copies the error, because the handler may reuse it.
func sanitizeError(response *pb.Response) {
	if rejection := response.GetError(); !utf8.ValidString(rejection.GetMessage()) {
		rejection = proto.Clone(rejection).(*pb.Error)
		rejection.Message = validUTF8(rejection.GetMessage())
		response.Body = &pb.Response_Error{Error: rejection}
	}
}

// validUTF8 escapes invalid bytes in Go's notation, such as \xfc.
func validUTF8(raw string) string {
	if utf8.ValidString(raw) {
		return raw
	}
	var valid strings.Builder
	for len(raw) > 0 {
		r, size := utf8.DecodeRuneInString(raw)
		if r == utf8.RuneError && size == 1 {
			fmt.Fprintf(&valid, `\x%02x`, raw[0])
		} else {
			valid.WriteString(raw[:size])
		}
		raw = raw[size:]
	}
	return valid.String()
}
