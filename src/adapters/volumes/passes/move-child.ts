/**
 * `muster internal-move send|receive DIRECTORY`: one end of a volume copy. The process chroots into DIRECTORY
 * first, so that no symlink can lead outside. The chroot is needed because a container may change the source
 * during the copy, and because another node chooses the names that the receiver writes.
 *
 * A volume is copied in passes, each of which sends the changes since the previous pass. `send` runs one pass
 * for each byte on stdin (1 for the last pass, otherwise 0) and writes records (records.ts) to stdout.
 * `receive` reads records from stdin. Both write a line of JSON to stderr after each pass and on failure.
 *
 * `muster internal-move copy DIRECTORY TARGET` is both ends in one process, which allows reflinks. The process
 * chroots into the source, and reaches the target through a file descriptor.
 *
 * `muster internal-move pack|unpack DIRECTORY` writes the directory to stdout as a tar archive, or fills it from stdin.
 */
import { openSync, readSync, writeSync } from "node:fs";
import { constants } from "node:os";
import { isErrno } from "../../../linux/files.ts";
import { FileSyscalls } from "../../../linux/file-syscalls.ts";
import { ArchiveError, formatArchiveError } from "../../../linux/tar-reader.ts";
import { VolumePacker } from "../archives/pack-volume.ts";
import { VolumeUnpacker } from "../archives/unpack-volume.ts";
import { jsonLine } from "../json-lines.ts";
import { DirectSink } from "./direct-sink.ts";
import { reasonOf } from "./failure-at.ts";
import { DirectWriters } from "./direct-writers.ts";
import { FileCalls } from "./file-calls.ts";
import { RecordReader, RecordWriter } from "./records.ts";
import { TreeReceiver } from "./tree-receiver.ts";
import { TreeSender } from "./tree-sender.ts";

interface Calls {
  readonly tree: FileSyscalls;
  readonly calls: FileCalls;
  readonly directWriters: DirectWriters;
}

/** Entry point of the child process. Returns the exit status. */
export function moveMain([direction = "", root, target = ""]: readonly string[]): number {
  try {
    if (root === undefined || !["send", "receive", "copy", "pack", "unpack"].includes(direction))
      throw new Error("internal-move is an internal command that only the agent may run");
    const tree = new FileSyscalls();
    const ports = { tree, calls: new FileCalls(root), directWriters: new DirectWriters(tree) };
    ports.tree.dieWithParent(constants.signals.SIGKILL);
    const targetFd = direction === "copy" ? openSync(target, "r") : undefined;
    ports.tree.changeRoot(root);
    process.chdir("/");
    if (targetFd !== undefined) copy(ports, openSync("/", "r"), targetFd);
    else if (direction === "pack") new VolumePacker(ports, 1).pack(openSync("/", "r"));
    else if (direction === "unpack") unpack(ports, openSync("/", "r"));
    else (direction === "send" ? send : receive)(ports, openSync("/", "r"));
    return 0;
  } catch (error) {
    if (error instanceof ArchiveError) {
      writeSync(2, jsonLine({ failure: formatArchiveError(error), isBadArchive: true }));
      return 1;
    }
    const reason = reasonOf(error);
    writeSync(
      2,
      jsonLine({ failure: isErrno(error, "ENOENT") ? "this machine has no such volume" : reason }),
    );
    return 1;
  }
}

function unpack(ports: Calls, root: number): void {
  process.umask(0);
  writeSync(2, jsonLine({ notes: new VolumeUnpacker(ports, root).unpack(0) }));
}

function send(ports: Calls, root: number): void {
  const sender = new TreeSender({ ...ports, out: new RecordWriter(1) });
  forEachPass((isLast) => writeSync(2, jsonLine(sender.pass(root, isLast))));
}

function copy(ports: Calls, root: number, target: number): void {
  const out = new DirectSink(new TreeReceiver(ports, target), (report) => writeSync(2, jsonLine(report)));
  const sender = new TreeSender({ ...ports, out });
  forEachPass((isLast) => sender.pass(root, isLast));
}

function forEachPass(run: (isLast: boolean) => void): void {
  const order = new Uint8Array(1);
  while (order[0] === 0 && readSync(0, order) === 1) run(order[0] !== 0);
}

function receive(ports: Calls, root: number): void {
  const [reader, receiver] = [new RecordReader(0), new TreeReceiver(ports, root)];
  for (;;) {
    const { record, data } = reader.next();
    receiver.take(record, data);
    if (record.op !== "end") continue;
    writeSync(2, jsonLine({ isWhole: record.isLast }));
    if (record.isLast) return;
  }
}
