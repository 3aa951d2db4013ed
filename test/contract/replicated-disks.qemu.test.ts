import { canRun } from "../integration/machine-needs.ts";
import { diskPrograms, qemuPair } from "./qemu-disk-machine.ts";
import { runReplicatedDisksSuite } from "./replicated-disks-suite.ts";
import { runDiskSnapshotsSuite } from "./replicated-snapshots-suite.ts";

if (canRun("replicated disks contract: qemu", diskPrograms)) {
  runReplicatedDisksSuite("qemu", qemuPair);
  runDiskSnapshotsSuite("qemu", qemuPair);
}
