/**
 * `muster internal-move send|receive DIRECTORY`: one end of a volume's copy, in a process that has changed its root into that
 * directory before it looks at the first name. A container may change the source while it is read, and a peer names what is
 * written: wherever links lead, they lead into the directory.
 *
 * `send` makes a pass for each byte on standard input, 1 for the last and 0 for any other, and writes its records to standard output.
 * `receive` reads records from standard input. Both write a line of JSON to standard error after each pass, and for a failure.
 */
import { openSync, readSync, writeSync } from "node:fs";
import { constants } from "node:os";
import { isErrno } from "../../../linux/files.ts";
import { TreeCalls } from "../../../linux/tree-calls.ts";
import { jsonLine } from "../json-lines.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { FileCalls } from "./file-calls.ts";
import { RecordReader, RecordWriter } from "./records.ts";
import { TreeReceiver } from "./tree-receiver.ts";
import { TreeSender } from "./tree-sender.ts";

interface Calls {
  readonly tree: TreeCalls;
  readonly calls: FileCalls;
}

/** Entry of the child process. Returns the exit status. */
export function moveMain([direction, root]: readonly string[]): number {
  try {
    if (root === undefined || (direction !== "send" && direction !== "receive"))
      throw new Error("internal-move is for the agent's own use");
    const ports = { tree: new TreeCalls(), calls: new FileCalls(root) };
    ports.tree.dieWithParent(constants.signals.SIGKILL);
    ports.tree.changeRoot(root);
    process.chdir("/");
    (direction === "send" ? send : receive)(ports, openSync("/", "r"));
    return 0;
  } catch (error) {
    const reason = errorMessage(error);
    writeSync(
      2,
      jsonLine({ failure: isErrno(error, "ENOENT") ? "this machine has no such volume" : reason }),
    );
    return 1;
  }
}

function send(ports: Calls, root: number): void {
  const sender = new TreeSender({ ...ports, out: new RecordWriter(1) });
  const order = new Uint8Array(1);
  while (order[0] === 0 && readSync(0, order) === 1)
    writeSync(2, jsonLine(sender.pass(root, order[0] !== 0)));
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
