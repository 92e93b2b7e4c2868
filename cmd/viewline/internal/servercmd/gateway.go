package servercmd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/gateway"
	"github.com/viewline/viewline/cmd/viewline/internal/threads"
	"github.com/viewline/viewline/internal/node/budget"
)

// idempotencyPrefixMax leaves room in a key for the user and the idempotency key.
const idempotencyPrefixMax = 1024

// The bodies in flight get 1/gatewayShare of the memory, or 1/storeGatewayShare in the process of a node. A body exists
// in several copies until it is committed.
const gatewayShare, storeGatewayShare = 8, 32

// httpFlags are the flags that gateway and start share.
type httpFlags struct {
	address string
	options gateway.Options
}

func (f *httpFlags) add(flags *pflag.FlagSet) {
	flags.StringSliceVar(&f.options.Hosts, "allow-host", nil,
		"host names that plaintext HTTP requests may use, besides localhost and IP addresses (VIEWLINE_ALLOW_HOST)")
	flags.StringVar(&f.options.IdempotencyPrefix, "idempotency-prefix", gateway.DefaultIdempotencyPrefix,
		"key prefix of the records of HTTP requests with an Idempotency-Key (VIEWLINE_IDEMPOTENCY_PREFIX)")
	flags.DurationVar(&f.options.IdempotencyTTL, "idempotency-ttl", gateway.DefaultIdempotencyTTL,
		"how long those records are kept, unless a request asks for longer (VIEWLINE_IDEMPOTENCY_TTL)")
}

// listenHTTP validates the flags and opens the gateway's listener. flag is the name of the address's flag. secure means
// that requests are both encrypted and authenticated.
func (a *app) listenHTTP(f *httpFlags, flag string, secure bool) (net.Listener, error) {
	if length := len(f.options.IdempotencyPrefix); length == 0 || length > idempotencyPrefixMax {
		return nil, cli.Usagef("--idempotency-prefix must have 1 to %d bytes", idempotencyPrefixMax)
	}
	if f.options.IdempotencyTTL <= 0 {
		return nil, cli.Usagef("--idempotency-ttl must be positive")
	}
	for _, host := range f.options.Hosts {
		if _, _, err := net.SplitHostPort(host); err == nil {
			return nil, cli.Usagef("--allow-host %q: give only the name, without a scheme or port", host)
		}
	}
	host, _, err := net.SplitHostPort(f.address)
	if err != nil {
		return nil, cli.Usagef("%s %q is not HOST:PORT", flag, f.address)
	}
	if remote, _ := insecureFlag(net.JoinHostPort(host, "1")); remote != "" && !secure && !a.Insecure {
		return nil, cli.NewError(cli.ExitRefused, fmt.Sprintf("refusing to serve HTTP on %s, which is not a loopback address, without TLS and tokens", f.address),
			"run viewline gateway with --tls-cert, --tls-key and --identity, or pass --insecure if only trusted machines can reach that network")
	}
	f.options.Hosts, f.options.Timeout = append(f.options.Hosts, host), a.Timeout
	listener, err := net.Listen("tcp", f.address)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, cli.WithHint(err, "another program is listening there: stop it, or pass another address with "+flag+" HOST:PORT")
	}
	return listener, err
}

// gatewayFlags are the flags of gateway.
type gatewayFlags struct {
	process          nodeFlags
	http             httpFlags
	certificate, key string
}

func (a *app) gatewayCommand() *cobra.Command {
	var f gatewayFlags
	command := &cobra.Command{
		Use: "gateway", Short: "Serve keys, transactions and watches over HTTP and JSON",
		Long: `Run an HTTP gateway to a cluster in the foreground. It stores nothing, so you can run any number of
gateways behind a load balancer. /openapi.json describes the API.

  curl -X PUT --data-binary hello http://127.0.0.1:7080/v1/keys/greeting
  curl http://127.0.0.1:7080/v1/keys/greeting

For a cluster with TLS, pass --identity; only its ca.crt is needed. Each caller then sends its own
token as "Authorization: Bearer TOKEN", and the nodes enforce its grants. A non-loopback address
requires --identity, --tls-cert and --tls-key, or else --insecure.

--timeout limits how long each request waits for the cluster; 0 selects the default.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.gateway(cmd.Context(), &f) },
	}
	flags := command.Flags()
	flags.StringVar(&f.http.address, "listen", "127.0.0.1:7080", "listen on this HOST:PORT; port 0 picks a free port (VIEWLINE_LISTEN)")
	flags.StringVar(&f.certificate, "tls-cert", "", "serve HTTPS with the certificate chain in this PEM file; reloaded when it changes (VIEWLINE_TLS_CERT)")
	flags.StringVar(&f.key, "tls-key", "", "PEM file with the private key of --tls-cert (VIEWLINE_TLS_KEY)")
	cli.Overridable(flags, "listen") // the chart passes it before its extraArgs
	f.http.add(flags)
	f.process.addLogAndDrain(flags, "warn")
	return command
}

func (a *app) gateway(ctx context.Context, f *gatewayFlags) error {
	ctx, logger, err := f.process.openLog(ctx, a)
	if err != nil {
		return err
	}
	if err := a.PrepareConnection(); err != nil {
		return err
	}
	var config *tls.Config
	scheme := "http://"
	if (f.certificate == "") != (f.key == "") {
		return cli.Usagef("--tls-cert and --tls-key must be used together")
	}
	if f.certificate != "" {
		if config, err = gateway.LoadTLS(f.certificate, f.key); err != nil {
			return cli.Usagef("--tls-cert and --tls-key: %w", err)
		}
		scheme = "https://"
	}
	listener, err := a.listenHTTP(&f.http, "--listen", config != nil && a.Identity != "")
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go threads.Adapt(ctx)
	go budget.PaceCollector(ctx)
	if url := scheme + listener.Addr().String(); a.Output == "json" {
		err = a.WriteJSON(map[string]string{"http": url})
	} else {
		_, err = fmt.Fprintf(a.Out, "Serving %s; Ctrl-C stops it. %[1]s/openapi.json describes the API.\n", url)
	}
	if err != nil {
		stop()
	}
	options := f.http.options
	options.Clerk, options.Logger = a.ClerkOptions(), logger
	options.Clerk.Logger = logger
	memory := budget.FollowMemory(ctx)
	options.BufferedBytesMax = func() int64 { return memory() / gatewayShare }
	return errors.Join(err, gateway.New(options).Serve(ctx, listener, config, f.process.drain))
}
