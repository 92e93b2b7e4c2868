package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/viewline/viewline/internal/base/buildinfo"
)

// newBuildGauge exports viewline's version. go_build_info lacks it in releases and in programs that embed a store.
func newBuildGauge() prometheus.Collector {
	build := buildinfo.Current()
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "viewline_build_info", Help: "Always 1. The labels have the version and the commit.",
		ConstLabels: prometheus.Labels{"version": build.Version, "revision": build.Revision},
	}, func() float64 { return 1 })
}
