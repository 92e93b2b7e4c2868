package main

import (
	"io"
	"log"
	"os"
	"strconv"
	"strings"

	"google.golang.org/grpc/grpclog"
)

// redirectLibraryLogs replaces standard error in the process-wide loggers of gRPC and the standard library. It must be
// called before gRPC is used, and honors gRPC's variables for the severity and the verbosity.
func redirectLibraryLogs(output io.Writer) {
	log.SetOutput(output)
	infos, warnings, errs := io.Discard, io.Discard, io.Discard // each also gets the higher severities
	switch strings.ToLower(os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL")) {
	case "info":
		infos = output
	case "warning":
		warnings = output
	case "error", "":
		errs = output
	}
	verbosity, _ := strconv.Atoi(os.Getenv("GRPC_GO_LOG_VERBOSITY_LEVEL")) // otherwise it is 0
	grpclog.SetLoggerV2(grpclog.NewLoggerV2WithVerbosity(infos, warnings, errs, verbosity))
}
