/** A broken release of a Compose application is undone with one command. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { canRun } from "../integration/machine-needs.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

describe.skipIf(!canRun("undoing a release", missingTools()))("a release with a migration", () => {
  let fleet: Fleet;
  const muster = (words: string) => fleet.text("n2", ...words.split(" "));
  const releases = () =>
    Promise.all(
      ["till", "clerk"].map((name) => fleet.text("n3", "exec", name, "--", "sh", "-c", "echo $RELEASE")),
    );

  /** Applies the application. The release "bad" updates `till`, and then `clerk` keeps exiting. */
  function release(name: string, flag: string) {
    const app = { image: fleet.image, environment: { RELEASE: name }, stop_signal: "SIGKILL" };
    const services = {
      ledger: { image: fleet.image, volumes: ["data:/data"] },
      schema: {
        ...app,
        command: ["sh", "-c", "echo $$RELEASE >>/data/migrations"],
        volumes: ["data:/data"],
        depends_on: ["ledger"],
      },
      till: { ...app, depends_on: { schema: { condition: "service_completed_successfully" } } },
      clerk: {
        ...app,
        command: ["sh", "-c", "[ $$RELEASE != bad ] && exec sleep 1d"],
        restart: "always",
        depends_on: ["till"],
      },
    };
    const file = JSON.stringify({ name: "kiosk", services, volumes: { data: {} } });
    return fleet.withInput("n1", file, "apply", "-f", "-", flag, "--timeout=5m");
  }

  beforeAll(async () => {
    fleet = await Fleet.shared("kiosk");
    expect(await release("good", "--atomic")).toMatchObject({ code: 0 });
  });
  afterAll(() => fleet?.down());

  test("rollout undo returns every service to the previous release, and reruns no migration", async () => {
    expect(await release("next", "--wait")).toMatchObject({ code: 0 });
    expect(await releases()).toEqual(["next\n", "next\n"]);
    await muster("rollout undo kiosk --wait --timeout=5m");
    expect(await releases()).toEqual(["good\n", "good\n"]);
    expect(await muster("exec ledger -- cat /data/migrations")).toBe("good\nnext\n");
  });

  test("apply --atomic undoes a release whose last service fails", async () => {
    expect(await release("bad", "--atomic")).toMatchObject({ code: 1 });
    expect(await releases()).toEqual(["good\n", "good\n"]);
    expect(await muster("exec ledger -- cat /data/migrations")).toBe("good\nnext\nbad\n");
  });
});
