// Defines the names that a stream or a consumer can have, for the server and for the commands.

/** A name becomes one token of an API subject. Only ASCII whitespace separates the protocol. */
export const assetNameForm: RegExp = /^[^ \t\r\n\f.*>\\/]+$/;
