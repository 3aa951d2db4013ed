import { join } from "node:path";
import {
  FileLogArchive,
  fileLogArchiveDefaults,
} from "../../src/adapters/runtimes/log-archive/file-log-archive.ts";
import { MemoryMachine, waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { MemoryRuntime } from "../../src/adapters/runtimes/memory-runtime.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { silentLogger } from "../integration/oci-rig.ts";
import { canRun, containerPrograms } from "../integration/machine-needs.ts";
import { makeOciRig } from "../integration/oci-rig.ts";
import { runLogArchiveSuite } from "./log-archive-suite.ts";

const clock = new SystemClock();

runLogArchiveSuite("memory", () => {
  const machine = new MemoryMachine(
    { clock },
    {
      programOf: (args) => ({
        ...waitingProgram,
        endsAfterMs: 0,
        output: args.map((text) => ({ stream: "stdout", text })),
      }),
    },
  );
  const blank = { labels: {}, layers: [], env: [], workingDirectory: "/", user: "", hostname: "h" };
  return {
    runtime: new MemoryRuntime({ machine }),
    archive: machine.logArchive,
    printing: (id, args) => ({ ...blank, id, args, cpuMillis: 0, memoryBytes: 0 }),
    dispose: async () => {},
  };
});

if (canRun("log archive contract: files", containerPrograms))
  runLogArchiveSuite("files", () => {
    const rig = makeOciRig();
    const archive = new FileLogArchive(
      { clock, log: silentLogger, wouldOverflow: async () => false, agesOf: async () => [] },
      {
        ...fileLogArchiveDefaults,
        root: join(rig.directory, "oci"),
        node: "n",
        ageMaxMs: 3_600_000,
        bytesMax: 1e6,
      },
    );
    const runtime = rig.open({ logArchiver: archive });
    return {
      runtime,
      archive,
      printing: (id, lines) => rig.spec(id, ["/bin/sh", "-c", 'for l; do echo "$l"; done', "sh", ...lines]),
      dispose: async () => {
        await runtime.close();
        await archive.close();
        await rig.dispose();
      },
    };
  });
