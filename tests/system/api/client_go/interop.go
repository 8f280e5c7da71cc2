// The public interoperability cases of gRPC with Debian's package for Go as the client; what is asked
// and how is in ../test_interop.py, which builds and starts this.
// Usage: interop HOST:PORT [CERTIFICATE]
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"reflect"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const service = "/grpc.testing.TestService/"

// After so many seconds an answer is missing, not late.
const hangs = 120

// Messages are bytes.
type raw struct{}

func (raw) Marshal(v interface{}) ([]byte, error)      { return *v.(*[]byte), nil }
func (raw) Unmarshal(data []byte, v interface{}) error { *v.(*[]byte) = data; return nil }
func (raw) Name() string                               { return "proto" }

func sizes(payload int, numbers ...uint32) []byte {
	b := make([]byte, 2+4*len(numbers)+payload)
	b[1] = byte(len(numbers))
	for i, n := range numbers {
		binary.BigEndian.PutUint32(b[2+4*i:], n)
	}
	return b
}

var failed int

func check(name string, got, want interface{}) {
	if reflect.DeepEqual(got, want) {
		fmt.Println("ok", name)
		return
	}
	failed++
	fmt.Printf("FAILED %s: %.200v\n", name, fmt.Sprint(got))
}

func within(seconds float64) context.Context {
	ctx, _ := context.WithTimeout(context.Background(), time.Duration(seconds*float64(time.Second)))
	return ctx
}

func unary(c *grpc.ClientConn, ctx context.Context, method string, request []byte) ([]byte, error) {
	var reply []byte
	err := c.Invoke(ctx, service+method, &request, &reply)
	return reply, err
}

func open(c *grpc.ClientConn, ctx context.Context, method string) grpc.ClientStream {
	s, err := c.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, service+method)
	if err != nil {
		panic(err)
	}
	return s
}

func receive(s grpc.ClientStream) (int, error) {
	var m []byte
	err := s.RecvMsg(&m)
	return len(m), err
}

func streams(c *grpc.ClientConn) {
	s := open(c, within(hangs), "Input")
	for _, n := range []int{27182, 8, 1828, 45904} {
		m := make([]byte, n)
		s.SendMsg(&m)
	}
	s.CloseSend()
	n, _ := receive(s)
	check("client_streaming", n, 74922)

	s = open(c, within(hangs), "Output")
	m := sizes(0, 31415, 9, 2653, 58979)
	s.SendMsg(&m)
	s.CloseSend()
	var got []int
	for n, err := receive(s); err == nil; n, err = receive(s) {
		got = append(got, n)
	}
	check("server_streaming", got, []int{31415, 9, 2653, 58979})

	s = open(c, metadata.AppendToOutgoingContext(within(hangs), "echo-bin", "\xab\xab\x00"), "Duplex")
	got = nil
	for _, pair := range [][2]int{{31415, 27182}, {9, 8}, {2653, 1828}, {58979, 45904}} {
		m := sizes(pair[1], uint32(pair[0]))
		s.SendMsg(&m)
		n, _ := receive(s)
		got = append(got, n)
	}
	s.CloseSend()
	_, err := receive(s)
	check("ping_pong", got, []int{31415, 9, 2653, 58979})
	check("its end", err, io.EOF)
	check("custom_metadata", s.Trailer().Get("echo-bin"), []string{"\xab\xab\x00"})

	ctx, cancel := context.WithCancel(within(hangs))
	s = open(c, ctx, "Duplex")
	m = sizes(0, 31415)
	s.SendMsg(&m)
	receive(s)
	cancel()
	_, err = receive(s)
	check("cancel_after_first_response", status.Code(err), codes.Canceled)
}

func main() {
	security := grpc.WithInsecure()
	if len(os.Args) > 2 {
		trust, err := credentials.NewClientTLSFromFile(os.Args[2], "")
		if err != nil {
			panic(err)
		}
		security = grpc.WithTransportCredentials(trust)
	}
	c, err := grpc.Dial(os.Args[1], security, grpc.WithDefaultCallOptions(grpc.ForceCodec(raw{})))
	if err != nil {
		panic(err)
	}
	reply, err := unary(c, within(hangs), "Unary", nil)
	check("empty_unary", []interface{}{len(reply), err}, []interface{}{0, nil})
	reply, _ = unary(c, within(hangs), "Unary", sizes(271822, 314159))
	check("large_unary", len(reply), 314159)
	streams(c)
	special := "\t\ntest with whitespace\r\nand Unicode BMP \u263a and non-BMP \U0001f608\t\n"
	_, err = unary(c, within(hangs), "Unary", append([]byte{1, 2}, special...))
	check("special_status_message", []interface{}{status.Code(err), status.Convert(err).Message()},
		[]interface{}{codes.Unknown, special})
	_, err = unary(c, within(hangs), "No", nil)
	check("unimplemented_method", status.Code(err), codes.Unimplemented)
	_, err = unary(c, within(0.05), "Silent", nil)
	check("timeout_on_sleeping_server", status.Code(err), codes.DeadlineExceeded)
	// Go measures the line with a ping for each batch of data: many calls, and none may be refused.
	for i := 0; i < 3000 && err != nil; i++ {
		if _, e := unary(c, within(hangs), "Unary", sizes(0, 5000)); e != nil {
			check("3,000 calls in a row", e, nil)
			err = nil
		}
	}
	check("3,000 calls in a row", err != nil, true)
	os.Exit(failed)
}
