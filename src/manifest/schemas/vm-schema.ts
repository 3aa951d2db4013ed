/** Schema, flags and conflict checks for `vm`, which boots a unikernel. */
import * as v from "valibot";
import { vmMachines, type ReplicaTemplate, type Unikernel } from "../../model/deployment/spec.ts";
import type { Flag, Form } from "../tables/field.ts";
import { closedObject } from "../validation/check.ts";
import { parseTarget } from "../values/container.ts";
import { choice, field, parsedText } from "./text-schemas.ts";
import type { Conflict } from "../validation/conflict.ts";

const vmSchema = closedObject({
  boot: field(parsedText("an absolute path", parseTarget), {
    type: "absolute path",
    meaning: "File of the image that QEMU loads as the kernel.",
    example: "/unikernel",
  }),
  machine: v.exactOptional(
    field(choice(vmMachines), {
      type: "microvm or pc",
      meaning: "Virtual hardware. `microvm` has a virtio-mmio NIC, and `pc` has a virtio-pci NIC.",
      example: "pc",
      absent: "microvm",
    }),
  ),
});

export const vmForm: Form<Unikernel | undefined> = {
  schema: v.optional(vmSchema),
  write: ({ boot, machine }) => ({ boot, machine }),
  canonical: ({ boot, machine }) => (machine === "pc" ? { boot, machine } : { boot }),
};

export const vmFlags: readonly Flag[] = [
  {
    usage: "--vm-boot <path>",
    help: "with --runtime vm: boot this file of the image as a unikernel",
    member: "boot",
    check: parseTarget,
  },
  {
    usage: "--vm-machine <type>",
    help: "virtual hardware of a unikernel (default: microvm)",
    member: "machine",
    choices: vmMachines,
  },
];

export function vmConflicts({ vm, runtime }: ReplicaTemplate): readonly Conflict[] {
  return vm === undefined || runtime === "vm" ? [] : [{ path: ["vm"], message: "requires runtime: vm" }];
}
