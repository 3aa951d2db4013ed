/** Container fields for probes, standard input and shutdown. */
import * as v from "valibot";
import type { ContainerTemplate } from "../../../model/spec.ts";
import { parseStopSignal } from "../../container-values.ts";
import { probesSchema, stopHookSchema, writtenAction, writtenProbes } from "../../schemas/probe-schema.ts";
import { parsedText } from "../../schemas/text-schemas.ts";
import type { Table } from "../field.ts";
import { mark, optional } from "../forms.ts";

export const lifecycleFields = {
  probes: {
    form: { schema: v.optional(probesSchema, {}), write: writtenProbes },
    notOfInit: true,
    type: "map",
    meaning: "The health checks of the container.",
    example: "{readiness: {http: 8080/ready}}",
    flags: [],
    compose: undefined,
    otherNames: ["healthcheck"],
  },
  preStop: {
    form: { schema: v.optional(stopHookSchema), write: writtenAction },
    notOfInit: true,
    type: "map",
    meaning: "A hook that runs before the stop signal; its time counts towards the stop timeout.",
    example: "{exec: [nginx, -s, quit]}",
    absent: "nothing",
    flags: [],
    compose: undefined,
    otherNames: ["lifecycle", "hooks"],
  },
  sidecar: {
    form: mark,
    notOfInit: true,
    type: "true or false",
    meaning:
      "Makes the container a helper, such as a proxy: it starts before the others, is restarted while they run, and stops when they have ended. Its exit code does not count. The first container cannot be a sidecar.",
    example: "true",
    flags: [],
    compose: undefined,
  },
  stdin: {
    form: mark,
    notOfInit: true,
    type: "true or false",
    meaning: "Keeps standard input open for `muster attach`; otherwise the container has none.",
    example: "true",
    flags: [{ usage: "-i, --interactive", help: "keep its standard input open for muster attach" }],
    compose: { key: "stdin_open", as: "flag" },
  },
  terminal: {
    name: "tty",
    form: mark,
    notOfInit: true,
    type: "true or false",
    meaning: "Gives the container a terminal; all its output is then standard output.",
    example: "true",
    flags: [{ usage: "-t, --tty", help: "give it a terminal" }],
    compose: { key: "tty", as: "flag" },
  },
  stopSignal: {
    form: optional(parsedText("a signal", parseStopSignal)),
    notOfInit: true,
    type: "signal",
    meaning: "The signal that asks the program to end: a name with or without `SIG`, or a number.",
    example: "SIGQUIT",
    absent: "the image's, or SIGTERM",
    flags: [
      {
        usage: "--stop-signal <signal>",
        help: "what asks it to end (default: the image's)",
        check: parseStopSignal,
      },
    ],
    compose: { key: "stop_signal", as: "text" },
  },
} satisfies Partial<Table<ContainerTemplate>>;
