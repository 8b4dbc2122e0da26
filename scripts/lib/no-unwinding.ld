/* A panic ends etcdha where it happens, so nothing reads these tables. They are a seventh of the program. */
SECTIONS { /DISCARD/ : { *(.eh_frame .gcc_except_table .gcc_except_table.*) } } INSERT AFTER .text;
