/**
 * Mark bit for the first packet of a connection between replicas. If it is set, the lower 16 bits hold the
 * number of the sender's namespace. Otherwise the lower bits belong to the balancer and the return path.
 */
export const senderMark = 0x4000_0000;

/**
 * Mark bit, used with `senderMark`, by which the sender's node states that the receiver allows the sender.
 * The number is then that of the receiver's namespace. The tunnel carries this bit as the VXLAN "policy
 * applied" flag.
 */
export const allowedMark = 0x8_0000;
