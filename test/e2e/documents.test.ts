/** Large documents in a lab that loses two of its three machines. */
import { expect, test } from "bun:test";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

function large(namespace: string, letter: string) {
  return { namespace, name: "large", content: letter.repeat(1_434 * 1024), secret: true } as const;
}

test.skipIf(!isLong || missing.length > 0)(
  "the last machine reads and writes documents of 1.4 MiB",
  async () => {
    const fleet = await Fleet.up("documents", 3);
    const untilStored = (machine: string, spec: ReturnType<typeof large>) =>
      waitFor(`${machine} has the document of ${spec.namespace}`, () =>
        fleet
          .client(machine)
          .documents.get(spec)
          .then(
            (found) => found?.content === spec.content,
            (error: unknown) => notYet(String(error)),
          ),
      );
    try {
      await fleet.untilAllAlive();
      for (let at = 0; at < 200; at++)
        await fleet
          .client("n2")
          .documents.put({ namespace: "many", name: `d${at}`, content: "x".repeat(20_000) });
      for (const letter of "abc") await fleet.client("n1").documents.put(large("shop", letter));
      await untilStored("n3", large("shop", "c"));
      await Promise.all(["n1", "n2"].map((machine) => fleet.lab("kill", machine)));
      await fleet.client("n3").confirmOff();

      const { documents } = fleet.client("n3");
      await untilStored("n3", large("shop", "c"));
      expect(await documents.get(large("bank", ""))).toBeUndefined();
      await documents.put(large("shop", "d"));
      await documents.put(large("bank", "e"), { createOnly: true });
      await documents.delete({ namespace: "many", name: "d0" });
      expect(await documents.list("many")).toHaveLength(199);

      await Promise.all(["n1", "n2"].map((machine) => fleet.lab("start", machine)));
      await fleet.untilAllAlive();
      for (const machine of fleet.machines) {
        for (const spec of [large("shop", "d"), large("bank", "e")]) await untilStored(machine, spec);
        await waitFor(`${machine} lists all documents`, () =>
          fleet
            .client(machine)
            .documents.list("many")
            .then(
              (views) => views.filter(({ etag }) => etag !== undefined).length === 199,
              (error: unknown) => notYet(String(error)),
            ),
        );
      }
    } finally {
      await fleet.down();
    }
  },
);
