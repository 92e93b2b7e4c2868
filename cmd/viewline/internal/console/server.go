package console

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/internal/base/sys/httplimit"
)

const (
	connectionsMax = 128
	headerBytesMax = 64 << 10 // browsers also send the cookies of other programs on localhost
	bodyBytesMax   = 1 << 20
	// transferTimeout limits the time to receive a request, and to send a response or a line of a stream.
	transferTimeout = 30 * time.Second
)

// DefaultAddress is a free port on loopback.
const DefaultAddress = "127.0.0.1:0"

// ErrAddress means that a listen address is malformed or not on loopback.
var ErrAddress = errors.New("the console listens only on loopback")

// Server is the console's HTTP server.
type Server struct {
	listener net.Listener
	secret   string
	page     page
}

// Listen opens the port of a server. The caller must call Close.
func Listen(address string) (*Server, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !isLoopback(host) {
		return nil, fmt.Errorf("%w: %.100q is not such a HOST:PORT, as 127.0.0.1:8080 is", ErrAddress, address)
	}
	if strings.EqualFold(host, "localhost") { // a resolver could return any address
		host = "127.0.0.1"
	}
	if _, err := netip.ParseAddrPort(net.JoinHostPort(host, port)); err != nil {
		return nil, fmt.Errorf("%w: %.100q has no port from 0 to 65535", ErrAddress, address)
	}
	s := &Server{secret: rand.Text()}
	if s.page, err = assemble(pageFiles, nil); err != nil {
		return nil, err
	}
	if s.listener, err = net.Listen("tcp", net.JoinHostPort(host, port)); err != nil {
		return nil, fmt.Errorf("console: %w", err)
	}
	return s, nil
}

func isLoopback(host string) bool {
	address, err := netip.ParseAddr(host)
	return err == nil && address.IsLoopback() || strings.EqualFold(host, "localhost")
}

// URL returns the address of the page. It contains the secret.
func (s *Server) URL() string { return "http://" + s.listener.Addr().String() + "/#secret=" + s.secret }

// Close closes the port, unless Serve has done so.
func (s *Server) Close() { _ = s.listener.Close() }

// Serve serves a source until ctx ends. It then cancels the requests in flight and closes all connections.
func (s *Server) Serve(ctx context.Context, source Source) error {
	server := &http.Server{
		Handler: s.handler(source), MaxHeaderBytes: headerBytesMax, ReadTimeout: transferTimeout, WriteTimeout: transferTimeout,
		BaseContext: func(net.Listener) context.Context { return ctx }, ErrorLog: slog.NewLogLogger(slog.Default().Handler(), slog.LevelWarn),
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(httplimit.Listener(server, s.listener, connectionsMax)); !errors.Is(err, http.ErrServerClosed) {
		return errors.Join(fmt.Errorf("console: %w", err), server.Close())
	}
	return nil
}

// httpError is an error with its status code.
type httpError struct {
	status int
	text   string
}

// Error implements error.
func (e *httpError) Error() string { return e.text }

func errorf(status int, format string, arguments ...any) error {
	return &httpError{status, fmt.Sprintf(format, arguments...)}
}

// route is an operation of the API. Its handler returns an error only before it has written a response.
type route struct {
	method string
	handle func(http.ResponseWriter, *http.Request) error
}

func (s *Server) handler(source Source) http.Handler {
	routes := source.routes()
	routes["/"] = route{http.MethodGet, func(w http.ResponseWriter, _ *http.Request) error {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = io.WriteString(w, s.page.html)
		return nil
	}}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", s.page.policy+"; frame-ancestors 'none'")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Referrer-Policy", "no-referrer")
		header.Set("Cache-Control", "no-store")
		err := s.authorize(r)
		switch route, found := routes[r.URL.Path]; {
		case err != nil:
		case !found:
			err = errorf(http.StatusNotFound, "a console with the source %q has no path %.100q", source.Session.Source, r.URL.Path)
		case r.Method != route.method:
			header.Set("Allow", route.method)
			err = errorf(http.StatusMethodNotAllowed, "%s allows only %s", r.URL.Path, route.method)
		default:
			err = route.handle(w, r)
		}
		if err != nil {
			status := http.StatusInternalServerError
			if refusal, is := errors.AsType[*httpError](err); is {
				status = refusal.status
			}
			_ = writeJSON(w, status, map[string]string{"error": err.Error()})
		}
	})
}

// authorize refuses requests from other web pages and other users. The Host check prevents DNS rebinding.
func (s *Server) authorize(r *http.Request) error {
	if !isLoopback((&url.URL{Host: r.Host}).Hostname()) {
		return errorf(http.StatusForbidden, "Host %.100q is not localhost or a loopback address; from another machine, use an SSH tunnel", r.Host)
	}
	if origin := r.Header.Get("Origin"); origin != "" && origin != "http://"+r.Host {
		return errorf(http.StatusForbidden, "cross-origin requests are not allowed: Origin is %.100q", origin)
	}
	if r.URL.Path == "/" { // it has no data, and a link on any site may lead to it
		return nil
	}
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return errorf(http.StatusForbidden, "cross-origin requests are not allowed: Sec-Fetch-Site is %s", site)
	}
	if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+s.secret)) != 1 {
		return errorf(http.StatusUnauthorized, "the secret is missing or wrong; open the whole URL that the command printed, which changes with every start")
	}
	return nil
}

func readJSON(w http.ResponseWriter, r *http.Request, into any) error {
	if media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); media != "application/json" {
		return errorf(http.StatusUnsupportedMediaType, "the Content-Type must be application/json")
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, bodyBytesMax))
	if _, is := errors.AsType[*http.MaxBytesError](err); is {
		return errorf(http.StatusRequestEntityTooLarge, "the body exceeds the limit of %d bytes", bodyBytesMax)
	}
	if err == nil {
		err = strictjson.Decode(string(body), into)
	}
	if err != nil {
		return errorf(http.StatusBadRequest, "invalid body: %.200s", err)
	}
	return nil
}

func writeJSON(w http.ResponseWriter, status int, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(body, '\n')) // fails only if the client has gone
	return nil
}
