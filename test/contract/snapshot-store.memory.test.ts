import { memoryMachine } from "./memory-copier-machine.ts";
import { runSnapshotStoreSuite } from "./snapshot-store-suite.ts";

runSnapshotStoreSuite("memory", memoryMachine);
