/** Transcript tests of a Raft group. The commands are documented in testing/scripted-group.ts. */
import { join } from "node:path";
import { testTranscripts } from "../../../test/datadriven/rewritten.ts";
import { ScriptedGroup } from "./testing/scripted-group.ts";

testTranscripts(join(import.meta.dir, "testdata"), () => {
  const group = new ScriptedGroup();
  return (line) => group.run(line);
});
