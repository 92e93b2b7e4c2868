package vr

// RoomKeeper is the former name of SpaceChecker.
//
// Deprecated: Use SpaceChecker.
type RoomKeeper = SpaceChecker

// HoldCheckpointsMaxDefault is the former default of Options.HoldCheckpointsMax.
//
// Deprecated: the default of Options.HoldCheckpointsMax is 16.
const HoldCheckpointsMaxDefault = 4
