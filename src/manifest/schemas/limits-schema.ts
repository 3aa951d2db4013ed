/** Schemas and flags for a container's resource limits and log rotation. */
import * as v from "valibot";
import { exactBytes } from "../../format/bytes.ts";
import { formatCpu } from "../../format/cpu.ts";
import type { ContainerResources, LogLimits } from "../../model/deployment/spec.ts";
import { pidsDefault } from "../../model/deployment/template.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { closedObject } from "../validation/check.ts";
import { parsePids, parseUlimit } from "../values/container.ts";
import { logFilesMax, parseLogFiles } from "../values/fields.ts";
import { logBytesMin, parseCpu, parseLogBytes, parseMemory, parseDisk } from "../values/quantity.ts";
import type { Flag, Form } from "../tables/field.ts";
import { field, parsedText, type NamedTexts } from "./text-schemas.ts";

const resourcesSchema = v.pipe(
  closedObject({
    cpu: v.optional(
      field(parsedText("an amount of CPU such as 500m", parseCpu), {
        type: "amount of CPU",
        meaning:
          "CPU limit in cores. The same amount is reserved unless `cpuReservation` is set. 0 means no limit.",
        example: "500m",
      }),
      "0",
    ),
    cpuReservation: v.optional(
      field(parsedText("an amount of CPU such as 100m", parseCpu), {
        type: "amount of CPU",
        meaning:
          "Cores to reserve on the node (Kubernetes: requests). Must not exceed the `cpu` limit, if there is one. Under contention, containers share CPU in proportion to their reservations. 0 reserves nothing.",
        example: "100m",
        absent: "same as `cpu`",
      }),
    ),
    memory: v.optional(
      field(parsedText("an amount of memory such as 64Mi", parseMemory), {
        type: "amount of memory",
        meaning:
          "Memory limit in bytes. The same amount is reserved unless `memoryReservation` is set. Must be at least 1Mi, or 0 for no limit.",
        example: "64Mi",
      }),
      "0",
    ),
    memoryReservation: v.optional(
      field(parsedText("an amount of memory such as 32Mi", parseMemory), {
        type: "amount of memory",
        meaning:
          "Memory to reserve on the node (Kubernetes: requests). Must not exceed the `memory` limit, if there is one. Must be at least 1Mi, or 0 to reserve nothing.",
        example: "32Mi",
        absent: "same as `memory`",
      }),
    ),
    pids: v.optional(
      field(parsedText("a whole number", parsePids), {
        type: "whole number",
        meaning: "Maximum number of processes and threads in the container.",
        example: "100",
      }),
      "4096",
    ),
    disk: v.optional(
      field(parsedText("an amount of bytes such as 1Gi", parseMemory), {
        type: "amount of bytes",
        meaning:
          "Limit for the combined size of the container's writable layer and logs (Kubernetes: ephemeral-storage). Must be at least 1Mi, or 0 for no limit.",
        example: "1Gi",
      }),
      "0",
    ),
    diskReservation: v.optional(
      field(parsedText("an amount of bytes such as 10Gi", parseDisk), {
        type: "amount of bytes",
        meaning:
          "Disk space to reserve on the node for the writable layer, logs and local volumes. The `disk` limit alone reserves nothing. Must be at least 1Mi, or 0 to reserve nothing.",
        example: "10Gi",
        absent: "0",
      }),
    ),
  }),
  v.transform(({ cpu, cpuReservation, memory, memoryReservation, pids, disk, diskReservation }) => ({
    cpuMillis: cpu,
    memoryBytes: memory,
    pids,
    ephemeralBytes: disk,
    ...omitUndefined({
      reservedCpuMillis: cpuReservation,
      reservedMemoryBytes: memoryReservation,
      reservedDiskBytes: diskReservation,
    }),
  })),
);

export const resourcesForm: Form<ContainerResources> = {
  schema: v.optional(resourcesSchema, {}),
  write: ({
    cpuMillis,
    reservedCpuMillis,
    memoryBytes,
    reservedMemoryBytes,
    pids,
    ephemeralBytes,
    reservedDiskBytes,
  }) => ({
    cpu: formatCpu(cpuMillis),
    cpuReservation: reservedCpuMillis === undefined ? undefined : formatCpu(reservedCpuMillis),
    memory: exactBytes(memoryBytes),
    memoryReservation: reservedMemoryBytes === undefined ? undefined : exactBytes(reservedMemoryBytes),
    pids: `${pids}`,
    disk: exactBytes(ephemeralBytes),
    diskReservation: reservedDiskBytes === undefined ? undefined : exactBytes(reservedDiskBytes),
  }),
  canonical: canonicalResources,
};

/** Omits a reservation that equals its default: the limit for CPU and memory, and 0 for disk. */
function canonicalResources({
  reservedCpuMillis,
  reservedMemoryBytes,
  reservedDiskBytes = 0,
  ...limits
}: ContainerResources): ContainerResources {
  return {
    ...limits,
    ...(reservedCpuMillis === undefined || reservedCpuMillis === limits.cpuMillis
      ? {}
      : { reservedCpuMillis }),
    ...(reservedMemoryBytes === undefined || reservedMemoryBytes === limits.memoryBytes
      ? {}
      : { reservedMemoryBytes }),
    ...(reservedDiskBytes === 0 ? {} : { reservedDiskBytes }),
  };
}

const useCpu = "--cpu, an amount such as 500m";

export const resourceFlags: readonly Flag[] = [
  {
    usage: "--cpu <amount>",
    help: "CPU limit and default reservation, such as 500m",
    member: "cpu",
    check: parseCpu,
    others: {
      "-c": useCpu,
      "--cpus": useCpu,
      "--cpu-shares": useCpu,
      "--cpu-period": useCpu,
      "--cpu-quota": useCpu,
    },
  },
  {
    usage: "--cpu-reservation <amount>",
    help: "CPU to reserve, such as 100m (default: as much as --cpu)",
    member: "cpuReservation",
    check: parseCpu,
  },
  {
    usage: "--memory <amount>",
    help: "memory limit and default reservation, such as 64Mi",
    member: "memory",
    check: parseMemory,
    others: { "-m": "--memory, an amount such as 512Mi" },
  },
  {
    usage: "--memory-reservation <amount>",
    help: "memory to reserve, such as 32Mi (default: as much as --memory)",
    member: "memoryReservation",
    check: parseMemory,
  },
  {
    usage: "--disk <amount>",
    help: "size limit for the writable layer and logs, such as 1Gi",
    member: "disk",
    check: parseMemory,
    others: { "--storage-opt": "--disk, an amount such as 1Gi" },
  },
  {
    usage: "--disk-reservation <amount>",
    help: "disk space to reserve, such as 10Gi (default: none)",
    member: "diskReservation",
    check: parseDisk,
  },
  {
    usage: "--pids <number>",
    help: "maximum number of processes",
    member: "pids",
    check: parsePids,
    default: `${pidsDefault}`,
    others: { "--pids-limit": "--pids" },
  },
];

const logsSchema = v.pipe(
  closedObject({
    size: v.optional(
      field(parsedText("an amount of bytes such as 10Mi", parseLogBytes), {
        type: "amount of bytes",
        meaning: `Size at which a log file is rotated. Must be at least ${exactBytes(logBytesMin)}.`,
        example: "1Mi",
      }),
      "10Mi",
    ),
    files: v.optional(
      field(parsedText("a whole number", parseLogFiles), {
        type: "whole number",
        meaning: `Number of log files to keep, including the current one, up to ${logFilesMax}.`,
        example: "5",
      }),
      "3",
    ),
  }),
  v.transform(({ size, files }) => ({ fileBytes: size, files })),
);

export const logsForm: Form<LogLimits> = {
  schema: v.optional(logsSchema, {}),
  write: ({ fileBytes, files }) => ({ size: exactBytes(fileBytes), files: `${files}` }),
};

/** Validation for the entries of `ulimits`. The pattern accepts any name, because `parseUlimit` checks it. */
export const ulimitNames: NamedTexts = { what: "limit", pattern: /^/, parse: parseUlimit };
