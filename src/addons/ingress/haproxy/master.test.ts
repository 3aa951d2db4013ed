import { expect, test } from "bun:test";
import { readProcesses } from "./master.ts";

const listing = (failed: number, fresh: string, former: string) =>
  readProcesses(async () =>
    [
      "#<PID>          <type>          <reloads>       <uptime>        <version>",
      `1               master          3 [failed: ${failed}]   0d00h00m01s     3.4.0`,
      `# workers\n${fresh}# old workers\n${former}`,
    ].join("\n"),
  );
const worker = (pid: number, reloads: number) => `${pid} worker ${reloads} 0d00h00m00s 3.4.0\n`;

test("the current worker is found after a failed reload, wherever it is listed", async () => {
  const serving = { reloads: 3, hasFailed: true, current: 8, old: [7] };
  expect(await listing(1, worker(8, 1), worker(7, 2))).toEqual(serving);
  expect(await listing(1, "", worker(7, 2) + worker(8, 1))).toEqual(serving);
  expect(await listing(0, "", worker(8, 1))).toMatchObject({ current: undefined, old: [8] });
});
