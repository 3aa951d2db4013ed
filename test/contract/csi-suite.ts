/** The contract of `CsiHost` and `CsiDriver`. The driver is named `disks`, and runs on the node `n1`. */
import { expect, test } from "bun:test";
import type { CsiHost } from "../../src/ports/csi.ts";

export const secrets = { key: "open-sesame" };
const sizeBytes = 8 * 1024 * 1024;

export function csiSuite(hostOf: () => CsiHost): void {
  const created = async (name: string) => {
    const driver = await hostOf().driver({ name: "disks" });
    const { id, context } = await driver.create({ name, sizeBytes, parameters: {} }, secrets);
    return { driver, id, use: { id, context, secrets } };
  };

  test("info returns the node's ID and the capabilities", async () => {
    const driver = await hostOf().driver({ name: "disks" });
    expect(await driver.info()).toMatchObject({ nodeId: "n1", creates: true, attaches: true, stages: true });
  });

  test("create returns the same volume for the same name, and refuses a larger size", async () => {
    const { driver, id } = await created("same");
    const creation = { name: "same", sizeBytes, parameters: {} };
    expect(await driver.create(creation, secrets)).toMatchObject({ id, bytes: sizeBytes });
    expect(await failureOf(driver.create({ ...creation, sizeBytes: 2 * sizeBytes }, secrets))).toMatchObject({
      code: "refused",
    });
  });

  test("every call of a volume's life can be repeated", async () => {
    const host = hostOf();
    const { driver, id, use } = await created("life");
    const [staging, path] = [host.pathOf("disks", "staged"), host.pathOf("disks", "published")];
    const twice = <T>(call: () => Promise<T>): Promise<T> => call().then(call);
    const attachment = await twice(() => driver.attach(use, "n1"));
    await twice(() => driver.stage({ ...use, attachment, path: staging }));
    expect(await host.isMounted(path)).toBe(false);
    await twice(() => driver.publish({ ...use, attachment, path }, staging));
    expect(await host.isMounted(path)).toBe(true);
    await twice(() => driver.unpublish(id, path));
    await twice(() => driver.unstage(id, staging));
    expect([await host.isMounted(path), await host.isMounted(staging)]).toEqual([false, false]);
    await twice(() => driver.detach(id, "n1", secrets));
    await twice(() => driver.delete(id, secrets));
    expect(await failureOf(driver.attach(use, "n1"))).toMatchObject({ code: "not-found" });
  });

  test("a second attachment is refused until the first node is detached", async () => {
    const { driver, id, use } = await created("second");
    await driver.attach(use, "n2");
    await driver.detach(id, "n1", secrets);
    expect(await failureOf(driver.attach(use, "n1"))).toMatchObject({ code: "refused" });
    await driver.detach(id, "n2", secrets);
    await driver.attach(use, "n1");
  });

  test("calls in a wrong order are refused", async () => {
    const { driver, id, use } = await created("order");
    const request = { ...use, attachment: {}, path: hostOf().pathOf("disks", "early") };
    expect(await failureOf(driver.stage(request))).toMatchObject({ code: "refused" });
    await driver.attach(use, "n1");
    expect(await failureOf(driver.publish(request, request.path))).toMatchObject({ code: "refused" });
    expect(await failureOf(driver.delete(id, secrets))).toMatchObject({ code: "refused" });
  });
}

export function failureOf(call: Promise<unknown>): Promise<unknown> {
  return call.then(
    () => "no failure",
    (error: unknown) => error,
  );
}
