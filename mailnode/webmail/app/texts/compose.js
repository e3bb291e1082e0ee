// English texts for writing mail and for the safe display of messages.

export default {};
