package admincmd

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// healthBytesMax limits the part of a failed check's response that is printed.
const healthBytesMax = 4096

const hintClusterHealth = "to check a whole cluster, which needs no URL: viewline status"

func (a *app) healthCommand() *cobra.Command {
	return &cobra.Command{
		Use: "health URL", Short: "Request the health URL of one node or gateway (for a cluster, see status)",
		Long: `Request a health check, where curl is not installed. The exit code is 0 if the status is 200.
Otherwise it is 2, and the command prints the reason.

  viewline health https://127.0.0.1:9101/readyz    a node with TLS and --admin :9101
  viewline health http://127.0.0.1:7080/readyz     a gateway

The command sends no credentials. It does not verify the server's certificate, because a node that
is waiting to join has no valid one.`,
		Args: func(cmd *cobra.Command, urls []string) error {
			if len(urls) == 0 {
				return cli.WithHint(cli.Usagef("the URL is missing; usage: %s", cmd.UseLine()), hintClusterHealth)
			}
			return cobra.ExactArgs(1)(cmd, urls)
		},
		RunE: func(cmd *cobra.Command, urls []string) error {
			return cli.InterruptedRequest(cmd.Context(), a.checkHealth(cmd.Context(), urls[0]))
		},
	}
}

func (a *app) checkHealth(ctx context.Context, url string) error {
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil || request.URL.Host == "" || request.URL.Scheme != "http" && request.URL.Scheme != "https" {
		return cli.WithHint(cli.Usagef("%q is not a URL such as https://127.0.0.1:9101/readyz", url), hintClusterHealth)
	}
	// A bare transport uses no proxy, and follows no redirect.
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return cli.NewError(cli.ExitUnavailable, err.Error(), "check the URL; a node needs --admin")
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(response.Body, healthBytesMax)) // the status alone decides
		reason := fmt.Sprintf("status %d: %q", response.StatusCode, strings.TrimSpace(string(body)))
		return cli.NewError(cli.ExitUnavailable, reason, "")
	}
	if a.Output == "json" {
		return a.WriteJSON(map[string]bool{"healthy": true})
	}
	_, err = fmt.Fprintln(a.Out, "ok")
	return err
}
