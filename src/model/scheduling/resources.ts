/** Arithmetic on reservations and free capacity. */
import type { Resources } from "../deployment/spec.ts";

/** The field of each resource that a replica can reserve, in the order in which shortages are reported. */
export const resourceFields = { memory: "memoryBytes", cpu: "cpuMillis", disk: "diskBytes" } as const;
export type ResourceName = keyof typeof resourceFields;

export function isResourceName(name: string): name is ResourceName {
  return Object.hasOwn(resourceFields, name);
}

export const noResources: Resources = { cpuMillis: 0, memoryBytes: 0, diskBytes: 0 };

const resourceNames = Object.keys(resourceFields).filter(isResourceName);

/** Returns `free` minus `count` reservations. Amounts may become negative, and unknown disk stays unknown. */
export function subtract(free: Resources, reserved: Resources, count = 1): Resources {
  const cpuMillis = free.cpuMillis - count * reserved.cpuMillis;
  const memoryBytes = free.memoryBytes - count * reserved.memoryBytes;
  if (free.diskBytes === undefined) return { cpuMillis, memoryBytes };
  return { cpuMillis, memoryBytes, diskBytes: free.diskBytes - count * (reserved.diskBytes ?? 0) };
}

function countBy(name: ResourceName, free: Resources, needs: Resources): number {
  const need = needs[resourceFields[name]] ?? 0;
  return need === 0 ? Infinity : Math.floor((free[resourceFields[name]] ?? Infinity) / need);
}

/** Returns how many replicas fit into `free`. A need of 0 and an unknown free amount limit nothing. */
export function countFitting(free: Resources, needs: Resources): number {
  return Math.min(...resourceNames.map((name) => countBy(name, free, needs)));
}

/** Returns the first resource of which `free` has too little for one replica. */
export function shortageOf(free: Resources, needs: Resources): ResourceName | undefined {
  return resourceNames.find((name) => countBy(name, free, needs) < 1);
}
