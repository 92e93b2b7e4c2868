package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/sys/httplimit"
)

const (
	connectionsMax = 4096
	// headerBytesMax fits the longest key with every byte escaped, several times.
	headerBytesMax = 64 << 10
	headerTimeout  = 10 * time.Second
	// transferTimeout limits the time to receive a request, and to send a response or an event.
	transferTimeout = 30 * time.Second
	idleTimeout     = 2 * time.Minute
)

// Serve serves HTTP/1.1 until ctx ends, over TLS if config is not nil. It then ends the watches and turns, waits up to
// drain for the other requests, and closes the listener and the gateway.
func (g *Gateway) Serve(ctx context.Context, listener net.Listener, config *tls.Config, drain time.Duration) error {
	defer g.Close()
	server := &http.Server{
		Handler: g, MaxHeaderBytes: headerBytesMax, ReadHeaderTimeout: headerTimeout, ReadTimeout: transferTimeout, IdleTimeout: idleTimeout,
		WriteTimeout: transferTimeout, ErrorLog: slog.NewLogLogger(g.options.Logger.Handler(), slog.LevelWarn),
	}
	if config != nil {
		listener = tls.NewListener(listener, config)
	}
	listener = httplimit.Listener(server, listener, connectionsMax)
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	select {
	case err := <-served:
		_ = server.Close()
		return err
	case <-ctx.Done():
	}
	g.stop()
	draining, cancel := context.WithTimeout(context.WithoutCancel(ctx), drain)
	defer cancel()
	if err := server.Shutdown(draining); err != nil {
		g.options.Logger.Warn("closing HTTP connections with requests in flight", "error", err)
		_ = server.Close()
	}
	if err := <-served; !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// LoadTLS returns a server configuration with the certificate and key in two PEM files. It reloads them at most once a
// second, and keeps the previous pair while they are invalid, as during a renewal.
func LoadTLS(certificateFile, keyFile string) (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(certificateFile, keyFile)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	current, loaded := &pair, time.Now()
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(loaded) >= time.Second {
			loaded = time.Now()
			if next, err := tls.LoadX509KeyPair(certificateFile, keyFile); err == nil {
				current = &next
			}
		}
		return current, nil
	}}, nil
}
