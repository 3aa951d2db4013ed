import { canRun } from "../integration/machine-needs.ts";
import { diskPrograms, qemuPair } from "./qemu-disk-machine.ts";
import { runReplicatedDisksSuite } from "./replicated-disks-suite.ts";

if (canRun("replicated disks contract: qemu", diskPrograms)) runReplicatedDisksSuite("qemu", qemuPair);
