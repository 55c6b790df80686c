// Declares the members of Worker that other components refer to. Only code that calls one includes its header.
#pragma once

namespace omx {

class CachedFiles;
class CheckpointSource;
class CloneQueue;
class Delegations;
class DescriptorCalls;
class Families;
class FastPath;
class FileCalls;
class GuestInjector;
class GuestMappings;
class GuestRegistry;
class GuestStops;
class HomeSession;
class Journals;
class MetadataCache;
class MigrationDestination;
class MigrationSource;
class OneWayCalls;
class PeerLinks;
class ProgramStates;
class RemoteAccesses;
class Restorer;
class SignalDelivery;
class SignalMasks;
class SyscallForwarder;
class Timekeeper;
struct WorkerSetup;

}  // namespace omx
