import { copy } from './toast.tsx';
import { plain } from './words.tsx';

/** A command line to copy. Pass names through `arg`. */
export const Command = ({ text }: { text: string }) => (
  <span class="command"><code>{plain(text)}</code><button type="button" onClick={() => void copy(text)}>Copy</button></span>
);
